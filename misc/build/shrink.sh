#!/usr/bin/env bash
# The last step of a build: `misc/build/shrink.sh BINARY OUTPUT` strips the binary, and shortens the names of its functions.
# OUTPUT may be BINARY, which is then replaced: cargo keeps a hard link to that file, so it must not be changed.
set -euo pipefail
here=$(dirname "$0")
target=${CARGO_TARGET_DIR:-target}/symbols
trap 'rm -f "$2".{stripped,short}' EXIT

# CARGO may have arguments, as in `cargo +stable`.
${CARGO:-cargo} build --quiet --locked --manifest-path "$here/symbols/Cargo.toml" --target-dir "$target"
"$here/strip.sh" "$1" "$2.stripped"
"$target/debug/roo-symbols" "$2.stripped" "$2.short"
"$here/strip.sh" "$2.short"
mv "$2.short" "$2"
