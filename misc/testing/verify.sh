#!/usr/bin/env bash
# The checks that `make verify` adds to CI's: `misc/testing/verify.sh [PART...]`, or every part.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit

# shellcheck source=misc/parts.sh
. misc/parts.sh

export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target} PATH=$PATH:$HOME/.cache/roo/tools/cargo-deny/bin

advisories() {
  if ! cargo deny fetch db; then
    echo "skipped, because the RustSec database cannot be fetched from github.com"
    return 77
  fi
  cargo deny --all-features --locked check --disable-fetch advisories
}

run() {
  case $1 in
    rustdoc) RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked --document-private-items --keep-going ;;
    licences) cargo deny --all-features --locked check licenses bans sources ;;
    advisories) advisories ;;
  esac && echo "1 passed, 0 failed"
}

all="rustdoc licences advisories"
check_parts "$all" "$@"
part tools misc/install.sh deny
read -ra parts <<<"${*:-$all}"
for name in "${parts[@]}"; do part "$name" run "$name"; done
summary
