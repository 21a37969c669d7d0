#!/usr/bin/env bash
# The checks that `make verify` adds to CI's: `misc/testing/verify.sh [PART...]`, or every part.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit

# shellcheck source=misc/parts.sh
. misc/parts.sh

# The last release, whose public items must still exist.
readonly released=590d6b23
readonly libraries=(roo_kv roo_proxy roo_acme roo_docker roo_import roo_discovery)
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target} PATH=$PATH:$HOME/.cache/roo/tools/cargo-deny/bin

advisories() {
  if ! cargo deny fetch db; then
    echo "skipped, because the RustSec database cannot be fetched from github.com"
    return 77
  fi
  cargo deny --all-features --locked check --disable-fetch advisories
}

# rustdoc_json DIRECTORY: writes rustdoc's JSON of the libraries there. By itself, cargo-semver-checks would compile
# the dependencies again for each crate and version, and without the lock file.
rustdoc_json() {
  # JSON output is unstable. Setting the variable for cargo too would rebuild dependencies.
  printf '#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc "$@"\n' >"$results/rustdoc"
  chmod +x "$results/rustdoc"
  RUSTDOC=$results/rustdoc RUSTDOCFLAGS="-Z unstable-options --output-format json --document-private-items --document-hidden-items" \
    cargo doc --workspace --lib --no-deps --locked &&
    mkdir -p "$1" && mv "$CARGO_TARGET_DIR"/doc/roo_*.json "$1"
}

public_items() {
  local source=$CARGO_TARGET_DIR/released/$released library code=0
  if ! git cat-file -e "$released^{commit}" 2>/dev/null; then
    echo "this clone lacks commit $released: run git fetch --unshallow"
    return 77
  fi
  if [ ! -d "$source/json" ]; then
    mkdir -p "$source" && git archive "$released" | tar -x -C "$source" || return
    # With a wrapper, cargo keeps the release's crates apart from the current ones in the same target directory.
    (cd "$source" && RUSTC_WORKSPACE_WRAPPER=$(command -v env) rustdoc_json json) || return
  fi
  rustdoc_json "$results" || return
  for library in "${libraries[@]}"; do
    cargo semver-checks --baseline-rustdoc "$source/json/$library.json" --current-rustdoc "$results/$library.json" --release-type minor || code=1
  done
  return "$code"
}

run() {
  case $1 in
    rustdoc) RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked --document-private-items --keep-going ;;
    licences) cargo deny --all-features --locked check licenses bans sources ;;
    advisories) advisories ;;
    public-items) public_items ;;
  esac && echo "1 passed, 0 failed"
}

all="rustdoc licences advisories public-items"
check_parts "$all" "$@"
part tools misc/install.sh deny
read -ra parts <<<"${*:-$all}"
for name in "${parts[@]}"; do part "$name" run "$name"; done
summary
