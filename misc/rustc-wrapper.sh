#!/bin/sh
# The RUSTC_WRAPPER of `make build`. Compiling roo-proxy takes 2.2 GB, and each of the other large crates up to 1 GB.
# This lock keeps them from compiling at the same time, so that a build with two jobs fits in 3 GB.
case ${CARGO_CRATE_NAME:-} in
  roo_proxy) mode=--exclusive ;;
  roo_* | dns_update) mode=--shared ;;
  *) exec "$@" ;;
esac
command -v flock >/dev/null || exec "$@"
# Any file can be the lock, except Cargo.lock, which cargo locks itself.
exec flock "$mode" "${0%/*}/../Makefile" "$@"
