#!/bin/sh
# The RUSTC_WRAPPER of `make build` and of the Dockerfile. It lowers the peak memory of the build and the size of the binary.

# rustc's allocator returns freed memory sooner.
export MALLOC_CONF=narenas:1,dirty_decay_ms:1000,background_thread:true

case ${CARGO_CRATE_NAME:-}:${CARGO_BIN_NAME:-}:$* in
  # Many copies of generic functions compile to the same code. lld can keep one of them, but GNU ld, which links for other
  # targets and without rustup's lld, cannot.
  roo:roo:*opt-level=3*)
    case "$(uname -m) $* " in
      *" --target "[!x]* | *linker=* | *linker-features=* | *fuse-ld=*) ;;
      x86_64*) [ ! -d "$("$1" --print target-libdir)/../bin/gcc-ld" ] || set -- "$@" -Clink-arg=-Wl,--icf=all ;;
    esac
    ;;
esac

# Compiling roo-proxy takes 2.2 GB, and several other crates and dependencies up to 1 GB.
# This lock makes roo-proxy compile alone, so that a build with two jobs fits in 3 GB in whatever order cargo picks.
case ${CARGO_CRATE_NAME:-} in
  '') exec "$@" ;;
  roo_proxy) mode=--exclusive ;;
  *) mode=--shared ;;
esac
command -v flock >/dev/null || exec "$@"
# Any file can be the lock, except Cargo.lock, which cargo locks itself.
exec flock "$mode" "${0%/*}/../../Makefile" "$@"
