#!/bin/sh
# The RUSTC_WRAPPER of `make build` and of the Dockerfile. It lowers the peak memory of the build and the size of the binary.

# rustc's allocator returns freed memory sooner.
export MALLOC_CONF=narenas:1,dirty_decay_ms:1000,background_thread:true

# links_with_lld RUSTC ARGUMENT...: GNU ld links for other targets, and without rustup's lld.
links_with_lld() {
  case "$(uname -m) $* " in
    *" --target "[!x]* | *linker=* | *linker-features=* | *fuse-ld=*) return 1 ;;
    x86_64*) [ -d "$("$1" --print target-libdir)/../bin/gcc-ld" ] ;;
    *) return 1 ;;
  esac
}

# glibc loads packed relocations since 2.36. The binary needs a glibc as new as this machine's anyway.
loads_packed_relocations() {
  glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null) && printf 'glibc 2.36\n%s\n' "$glibc" | sort -V -C
}

case ${CARGO_CRATE_NAME:-}:${CARGO_BIN_NAME:-}:$* in
  roo:roo:*opt-level=3*)
    if links_with_lld "$@"; then
      # Many copies of generic functions compile to the same code, and lld keeps one of them.
      set -- "$@" -Clink-arg=-Wl,--icf=all
      ! loads_packed_relocations || set -- "$@" -Clink-arg=-Wl,-z,pack-relative-relocs
    fi
    ;;
esac

# Compiling roo-proxy or roo-acme takes up to 2.5 GB, and a crate that cargo may compile beside them up to 1.5 GB.
# Side by side they would raise the build's peak, so this lock makes those two compile alone.
case ${CARGO_CRATE_NAME:-} in
  '') exec "$@" ;;
  roo_proxy | roo_acme) mode=--exclusive ;;
  *) mode=--shared ;;
esac
command -v flock >/dev/null || exec "$@"
# Any file can be the lock, except Cargo.lock, which cargo locks itself.
exec flock "$mode" "${0%/*}/../../Makefile" "$@"
