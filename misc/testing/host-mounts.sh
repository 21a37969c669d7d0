#!/usr/bin/env bash
# Replaces the files that a container engine mounts in /etc by copies, and runs a command: `host-mounts.sh COMMAND...`.
# Roo then gives the same advice as outside a container. misc/isolate.sh calls this script in a new mount namespace.
set -euo pipefail

copies=$(mktemp -d)
mount -t tmpfs none "$copies"

for name in hosts hostname resolv.conf; do
  mountpoint --quiet "/etc/$name" || continue
  install -m 644 "/etc/$name" "$copies/$name"
  if umount "/etc/$name"; then mount --bind "$copies/$name" "/etc/$name"; fi
done

umount "$copies"
rmdir "$copies"
exec "$@"
