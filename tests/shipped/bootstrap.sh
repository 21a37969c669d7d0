#!/usr/bin/env bash
# Installs a small Debian unstable with systemd, Docker, PHP-FPM and Pebble, unless the directory exists.
#
#   tests/shipped/bootstrap.sh DIRECTORY
set -euo pipefail
root=$1
[ ! -d "$root" ] || exit 0

rm -rf --one-file-system "$root.partial"
mkdir -p "$root.partial"
# The host's download settings, such as its proxy, apply here too.
settings=$(mktemp)
trap 'rm -f "$settings"' EXIT
apt-config dump --no-empty Acquire | grep -vE '^Acquire::(IndexTargets|Changelogs)' >"$settings"
nice mmdebstrap --variant=essential --aptopt="$settings" --dpkgopt=force-unsafe-io \
  --include=systemd,dbus,adduser,binutils,ca-certificates,curl,iproute2,iptables,logrotate,php-fpm,pebble,docker.io,docker-cli,docker-compose \
  unstable "$root.partial"
rm -f "$root.partial/etc/apt/apt.conf.d/99mmdebstrap"
mv "$root.partial" "$root"
