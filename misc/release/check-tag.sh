#!/usr/bin/env bash
# Fails unless a release tag names the version of the binary: `misc/release/check-tag.sh TAG`.
set -euo pipefail

tag=${1:?usage: misc/release/check-tag.sh TAG}
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$(dirname "$0")/../../roo/Cargo.toml")

if [ "$tag" != "v$version" ]; then
  echo "the tag is $tag, but roo/Cargo.toml has version $version: push the tag v$version, or change the version" >&2
  exit 1
fi
