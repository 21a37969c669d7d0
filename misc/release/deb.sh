#!/usr/bin/env bash
# Builds a Debian package with the systemd unit, the manual, man pages and shell completions, and prints its path.
#
#   misc/release/deb.sh BINARY DIRECTORY
set -euo pipefail

die() { echo "deb: $*" >&2; exit 1; }

[ $# = 2 ] || die "usage: misc/release/deb.sh BINARY DIRECTORY"
binary=$1 out=$2
here=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

if [ ! -f "$binary" ] || [ ! -x "$binary" ]; then die "there is no program at $binary: build it first"; fi
"$here/misc/build/preflight.sh" deb

umask 022
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
chmod 755 "$root"
share=$root/usr/share
mkdir -p "$root"/{DEBIAN,usr/bin,etc/roo} "$out" \
  "$share"/{man/man1,doc/roo,bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d}

roo=$root/usr/bin/roo
# The symbol table stays: profiles need function names.
"$here/misc/build/strip.sh" "$binary" "$roo"
chmod 755 "$roo"
install -D -m 644 "$here/misc/deb/roo.service" "$root/lib/systemd/system/roo.service"
install -D -m 644 "$here/misc/deb/roo-agent.service" "$root/lib/systemd/system/roo-agent.service"
install -D -m 644 "$here/misc/deb/logrotate" "$root/etc/logrotate.d/roo"
install -D -m 644 -t "$share/roo" "$here"/misc/{haproxy.cfg,keepalived.conf}
# Under these names the binary behaves as the programs of Lobby.
ln -s roo "$root/usr/bin/lobbyd"
ln -s roo "$root/usr/bin/lobbyctl"
# postinst copies these to /etc/default. As conffiles, each new comment in them would stop an upgrade with a question.
install -D -m 644 "$here/misc/deb/roo-agent.default" "$share/roo/default/roo-agent"
install -D -m 644 "$here/misc/deb/default" "$share/roo/default/roo"
"$roo" man "$share/man/man1" >&2
gzip -9n "$share"/man/man1/*
"$roo" completion bash >"$share/bash-completion/completions/roo"
"$roo" completion zsh >"$share/zsh/vendor-completions/_roo"
"$roo" completion fish >"$share/fish/vendor_completions.d/roo.fish"
{
  printf 'Roo is licensed under the MIT license or the Apache License 2.0, at your option.\n'
  printf 'The licenses of the code that Roo links follow those two.\n\n'
  cat "$here/LICENSE-MIT" "$here/LICENSE-APACHE" "$here/misc/THIRD-PARTY-NOTICES"
} >"$share/doc/roo/copyright"
"$here/misc/release/copy-manual.sh" "$share/doc/roo"

version=$("$roo" version | awk '{ print $2 }')
# The commit time makes a package of a later commit an upgrade. The file's name lacks it, so that its URL follows from the tag.
stamp=$(TZ=UTC git -C "$here" log -1 --format=%cd --date=format-local:%Y%m%d%H%M%S 2>/dev/null || true)
architecture=$(dpkg --print-architecture)
# glibc loads packed relocations (DT_RELR) since 2.36.
glibc=$(objdump -p "$roo" | sed -n 's/.* GLIBC_\([0-9.]*\)$/\1/p; s/.* GLIBC_ABI_DT_RELR$/2.36/p' | sort -V | tail -n 1)

install -m 755 "$here"/misc/deb/{postinst,prerm,postrm} "$root/DEBIAN"
echo /etc/logrotate.d/roo >"$root/DEBIAN/conffiles"
cat >"$root/DEBIAN/control" <<END
Package: roo
Version: $version${stamp:++git$stamp}
Architecture: $architecture
Maintainer: ${DEBFULLNAME:-The Roo authors} <${DEBEMAIL:-root@localhost}>
Installed-Size: $(du -sk "$root" | cut -f 1)
Depends: libc6 (>= $glibc), libgcc-s1, ca-certificates, adduser
Recommends: logrotate
Section: httpd
Priority: optional
Description: Raft-clustered HTTPS reverse proxy with ACME
 Roo nodes share routes and certificates through a built-in replicated store.
 Routes come from Docker and Swarm labels, the CLI or an HTTP API.
END

package=$out/roo_${version}_$architecture.deb
dpkg-deb --root-owner-group --build "$root" "$package" >/dev/null
echo "$package"
