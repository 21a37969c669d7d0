#!/usr/bin/env bash
# Runs a test in a network namespace that has only loopback, so that it cannot reach another host even if the code
# under test is broken. Cargo starts every test and benchmark through this script (see .cargo/config.toml).
#
#   misc/isolate.sh COMMAND...
#
# ROO_TEST_NETWORK=host runs the command on the host's network instead.
# ROO_TEST_TIMEOUT=30m ends it after that time.
set -euo pipefail

if [ -n "${ROO_TEST_TIMEOUT:-}" ]; then
  exec timeout --foreground --verbose --kill-after 10 "$ROO_TEST_TIMEOUT" env -u ROO_TEST_TIMEOUT "$0" "$@"
fi

# `cargo run` uses this script too, and its program must be reachable.
if [ -n "${ROO_TEST_NETWORK:-}" ] || [[ $1 == */roo && ${CARGO_PKG_NAME:-} == roo ]]; then exec "$@"; fi

if ip=$(PATH=$PATH:/usr/sbin:/sbin command -v ip); then
  loopback_up="'$ip' link set lo up"
else
  # SIOCSIFFLAGS with IFF_UP. Minimal Debian and Ubuntu systems have Perl, but no iproute2.
  loopback_up="perl -e 'socket(S, 2, 2, 0) && ioctl(S, 0x8914, \$_ = pack(q(a16 s x22), q(lo), 1)) or die \$!'"
fi
enter=(unshare --net) drop=()
if [ "$(id -u)" != 0 ]; then
  enter+=(--user --map-current-user --keep-caps)
  drop=(setpriv --inh-caps=-all --ambient-caps=-all)
fi
if ! reason=$("${enter[@]}" sh -c "$loopback_up" 2>&1); then
  echo "cannot create a network namespace for the tests: $reason" >&2
  echo "Allow user namespaces, or run as root (in a container, with --privileged), or set ROO_TEST_NETWORK=host." >&2
  exit 1
fi
# Roo recognises a container by these mounts. Only root can replace them.
if [ "$(id -u)" = 0 ] && grep -qE '[0-9a-f]{64}/[^ ]+ /etc/' /proc/self/mountinfo; then
  enter+=(--mount "$(dirname "$0")/testing/host-mounts.sh")
fi
export ROO_TEST_NETWORK=isolated
exec "${enter[@]}" sh -c "$loopback_up"' && exec "$@"' sh "${drop[@]}" "$@"
