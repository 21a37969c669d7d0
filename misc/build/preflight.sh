#!/usr/bin/env bash
# Checks what a build needs, so that it does not fail after the compilation.
#
#   misc/build/preflight.sh rust|deb|image...
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

die() { echo "$*" >&2; exit 1; }

# need PROGRAM DEBIAN_PACKAGE
need() { command -v "$1" >/dev/null || die "$1 is missing: install it (Debian: $2)"; }

check_rust() {
  local needed found compiler=${CC:-cc} target=${CARGO_TARGET_DIR:-$here/target}
  [ "$(uname -s)" = Linux ] || die "Roo runs only on Linux: on $(uname -s), build its image with 'docker build -t roo:latest .'"
  [[ $target == /* ]] || target=$here/$target
  needed=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' "$here/Cargo.toml")
  # CARGO may have arguments, as in `cargo +stable`.
  found=$(${CARGO:-cargo} --version | awk '{ print $2 }') || die "Rust is missing: install $needed or later with rustup (https://rustup.rs)"
  printf '%s\n' "$needed" "$found" | sort -V -C ||
    die "Rust $found is too old: install $needed or later with rustup (https://rustup.rs), or run 'rustup update'"
  need "${compiler%% *}" build-essential
  [[ $target != *" "* ]] || die "jemalloc cannot be built in '$target': use a path without a space"
}

check_deb() {
  need dpkg dpkg
  need dpkg-deb dpkg
  need objcopy binutils
  need objdump binutils
  need gzip gzip
}

check_image() {
  local error
  need docker docker.io
  error=$(docker version --format '{{.Server.Version}}' 2>&1) ||
    die "cannot use Docker: ${error#$'\n'}"$'\n'"Start the daemon, add your user to the group docker and log in again, or set DOCKER_HOST."
  # The files for any other program need the same tools and CA roots.
  trial=$(mktemp -d)
  trap 'rm -rf "$trial"' EXIT
  "$here/misc/rootfs.sh" "$BASH" "$trial"
}

for what in "${@:-}"; do
  case $what in
    rust) check_rust ;;
    deb) check_deb ;;
    image) check_image ;;
    *) die "usage: misc/build/preflight.sh rust|deb|image..." ;;
  esac
done
