#!/usr/bin/env bash
# Installs the applications and clients of tests/e2e/apps that `misc/install.sh test` does not.
# Exits with 77 if it cannot on this machine.
set -euo pipefail
requirements=$(dirname "$0")/../../tests/e2e/apps/requirements.txt
tools=$HOME/.cache/roo/tools

"$(dirname "$0")/../install.sh" apps || exit 77

for package in gitea minio-server; do
  program=${package%-server}
  if command -v "$program" >/dev/null || [ -x "$tools/$package/bin/$program" ]; then continue; fi
  if ! command -v micromamba >/dev/null; then
    echo "put $program on the PATH, or install micromamba to get it from conda-forge"
    exit 77
  fi
  micromamba create --yes --quiet --prefix "$tools/$package" --channel conda-forge "$package" >/dev/null
done

if ! cmp -s "$requirements" "$tools/apps/requirements.txt"; then
  /usr/bin/python3 -m venv "$tools/apps"
  "$tools/apps/bin/pip" install --quiet --requirement "$requirements"
  cp "$requirements" "$tools/apps/requirements.txt"
fi
