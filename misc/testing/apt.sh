#!/usr/bin/env bash
# Installs Debian packages for the tests, as root: `misc/testing/apt.sh PACKAGE...`.
# Waits while another program uses apt. No server that it installs starts, now or at the next boot.
set -euo pipefail
export DEBIAN_FRONTEND=noninteractive LC_ALL=C
readonly policy=/usr/sbin/policy-rc.d timeout=900

# apt's own option to wait covers only one of its locks.
when_unlocked() {
  local output waited=
  until output=$("$@" 2>&1); do
    if [[ $output != *"Could not get lock"* ]] || ((SECONDS > timeout)); then
      echo "$output" >&2
      return 1
    fi
    [ -n "$waited" ] || echo "waiting for another program that uses apt"
    waited=yes
    sleep 1
  done
}

# disable_services PACKAGE...
disable_services() {
  local file
  while read -r file; do
    case $file in
      */lib/systemd/system/*.*) rm -f /etc/systemd/system/*.wants/"${file##*/}" ;;
      /etc/init.d/*) update-rc.d "${file##*/}" disable >/dev/null 2>&1 || true ;;
    esac
  done < <(dpkg-query --listfiles "$@" 2>/dev/null)
}

# Runs in a subshell, so that the policy does not stay in force while another program holds the lock.
install_packages() (
  # Upgrades have their old version in brackets here. Their services stay as they are.
  mapfile -t new < <(apt-get install --simulate --no-install-recommends "$@" | awk '$1 == "Inst" && $3 ~ /^\(/ { print $2 }')
  created=
  trap 'disable_services "${new[@]}"; [ -z "$created" ] || rm -f "$policy"' EXIT
  if [ ! -e "$policy" ]; then
    created=yes
    install /dev/stdin "$policy" <<<$'#!/bin/sh\nexit 101'
  fi
  apt-get install --yes -qq --no-install-recommends "$@"
)

when_unlocked apt-get update -qq
[ $# = 0 ] || when_unlocked install_packages "$@"
