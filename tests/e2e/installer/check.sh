#!/usr/bin/env bash
# Installs a server from a local repository while apt is locked: `check.sh INSTALLER`, in an empty directory and a mount namespace.
set -euxo pipefail
mount -t tmpfs none "$PWD" && cd "$PWD"
for dir in etc usr var; do
  mkdir "$dir" "$dir.work"
  mount -t overlay overlay -o "lowerdir=/$dir,upperdir=$PWD/$dir,workdir=$PWD/$dir.work" "/$dir"
done
mount -t tmpfs none /run
rm -rf /usr/sbin/policy-rc.d /etc/apt/sources.list.d/* /var/lib/apt/lists/lock /var/lib/dpkg/lock*

wants=/etc/systemd/system/multi-user.target.wants
install -D /dev/null "$wants/other.service"
install -D -m 644 /dev/stdin package/usr/lib/systemd/system/example-server.service <<<$'[Install]\nWantedBy=multi-user.target'
install -D -m 644 /dev/stdin package/DEBIAN/control <<<$'Package: example-server\nVersion: 1\nArchitecture: all'
install /dev/stdin package/DEBIAN/postinst <<END
#!/bin/sh -e
deb-systemd-helper enable example-server.service
test -L $wants/example-server.service
/usr/sbin/policy-rc.d example-server start || test \$? = 101
END
dpkg-deb --build package server.deb
{ cat package/DEBIAN/control; echo "Filename: ./server.deb"; stat -c 'Size: %s' server.deb; echo "SHA256: $(sha256sum server.deb | cut -c 1-64)"; } >Packages
echo "deb [trusted=yes] file:$PWD ./" >/etc/apt/sources.list

# Releases each lock when the installer reports that it waits.
python3 - "$1" <<'END'
import fcntl, subprocess, sys
locks = [open(path, "w") for path in ("/var/lib/apt/lists/lock", "/var/lib/dpkg/lock-frontend")]
for lock in locks:
    fcntl.lockf(lock, fcntl.LOCK_EX)
installer = subprocess.Popen([sys.argv[1], "example-server"], stdout=subprocess.PIPE, text=True)
for lock in locks:
    assert "waiting" in installer.stdout.readline()
    lock.close()
sys.exit(installer.wait())
END
test -e /usr/lib/systemd/system/example-server.service
test ! -L "$wants/example-server.service"
test -e "$wants/other.service"
test ! -e /usr/sbin/policy-rc.d
