#!/usr/bin/env bash
# Runs the recipes on the Debian package under systemd, and on the image with both stock files. They run in a machine
# (systemd-nspawn) with Debian unstable and no outside network. Exits with 77 if this host cannot start one.
#
#   tests/shipped/run.sh BINARY RELEASED_BINARY RELEASED_SOURCE [package|compose|stack...]
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
debian=$HOME/.cache/roo/tools/debian-unstable

[ $# -ge 3 ] || { sed -n '2,5s/^# \{0,1\}//p' "$0" >&2; exit 2; }
if [ "$(id -u)" != 0 ] || ! command -v mmdebstrap >/dev/null || ! command -v systemd-nspawn >/dev/null; then
  echo "this part needs root, mmdebstrap and systemd-nspawn (Debian: mmdebstrap, systemd-container)"
  exit 77
fi
"$here/bootstrap.sh" "$debian"

work=$(mktemp -d --tmpdir=/var/tmp)
cgroup=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET)/roo-shipped-$$
machine='' init=''

clean_up() {
  [ -z "$machine" ] || { kill -KILL "${init:-$machine}" && wait "$machine"; } 2>/dev/null || true
  find "$cgroup" -depth -type d -delete || true
  rm -rf --one-file-system "$work"
}
trap clean_up EXIT
mkdir "$cgroup" "$work"/{root,upper,overlay,docker,containerd}

# Current systemd needs cgroup v2 at /sys/fs/cgroup, which a host with both versions has elsewhere.
# shellcheck disable=SC2016
unshare --mount bash -ec '
  echo $$ >"$1/cgroup.procs"
  mount --bind "$(dirname "$1")" /sys/fs/cgroup
  mount -t overlay overlay -o "lowerdir=$2,upperdir=$3/upper,workdir=$3/overlay" "$3/root"
  exec "${@:4}"' bash "$cgroup" "$debian" "$work" \
  systemd-nspawn --boot --directory "$work/root" --machine "roo-$$" --register=no --keep-unit --link-journal=no \
  --private-network --resolv-conf=delete --capability=CAP_BPF --system-call-filter='@keyring bpf' \
  --bind "$work/docker:/var/lib/docker" --bind "$work/containerd:/var/lib/containerd" \
  --bind-ro "$(realpath "$1"):/opt/new/roo" --bind-ro "$(realpath "$here/../.."):/opt/new/source" \
  --bind-ro "$(realpath "$2"):/opt/old/roo" --bind-ro "$(realpath "$3"):/opt/old/source" </dev/null >"$work/console" 2>&1 &
machine=$!

inside() { nsenter --target "$init" --all "$@"; }

deadline=$((SECONDS + 180))
until init=$(pgrep --parent "$machine" --exact systemd) && inside systemctl is-active --quiet dbus.socket 2>/dev/null; do
  if ! kill -0 "$machine" 2>/dev/null || ((SECONDS > deadline)); then
    cat "$work/console"
    echo "the machine did not boot"
    exit 1
  fi
  sleep 0.5
done
inside systemd-run --quiet --wait --pipe --setenv HOME=/root --setenv "ROO_IMAGE_BYTES_MAX=${ROO_IMAGE_BYTES_MAX:-100000000}" \
  /opt/new/source/tests/shipped/machine.sh "${@:4}" </dev/null 2>&1 | cat
