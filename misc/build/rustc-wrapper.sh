#!/bin/sh
# The RUSTC_WRAPPER of `make build` and of the Dockerfile. It lowers the peak memory of the build.

# rustc's allocator returns freed memory sooner.
export MALLOC_CONF=narenas:1,dirty_decay_ms:1000,background_thread:true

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
