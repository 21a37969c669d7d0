#!/usr/bin/env bash
# Writes the files of a release: a tarball, the Debian package, an image archive for `docker load`, and SHA256SUMS.
# Replaces those of an earlier run.
#
#   misc/dist.sh BINARY DIRECTORY IMAGE_TAG
set -euo pipefail

die() { echo "dist: $*" >&2; exit 1; }

[ $# = 3 ] || die "usage: misc/dist.sh BINARY DIRECTORY IMAGE_TAG"
binary=$1 out=$2 tag=$3
here=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
gzip=(gzip -n "-${ROO_GZIP_LEVEL:-6}")

umask 022
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
files=$work/files

# These two check the binary and the tools that the rest needs.
"$here/misc/image.sh" "$binary" "$tag" >&2
package=$("$here/misc/deb.sh" "$binary" "$files")

name=roo-$(dpkg-deb --field "$package" Version)-linux-$(dpkg-deb --field "$package" Architecture)
docker save "$tag" | "${gzip[@]}" >"$files/$name.image.tar.gz"

install -D -m 644 "$here/misc/tarball.md" "$work/$name/README.md"
install -m 644 "$here/misc/deb/roo.service" "$work/$name/roo.service"
install -m 644 "$here/misc/deb/default" "$work/$name/roo.default"
# The manual and what it links to keep their paths, so that its links and commands hold.
(cd "$here" && cp -R --parents LICENSE-* {ARCHITECTURE,BENCHMARKS,CONTRIBUTING,SECURITY}.md docs tests/fixtures/README.md Dockerfile \
  roo-docker-compose.yml misc/{compose.yaml,haproxy.cfg,keepalived.conf,image.sh,preflight.sh,rootfs.sh,strip.sh,monitoring,screenshot.png} "$work/$name")
# The symbol table stays: profiles need function names.
"$here/misc/strip.sh" "$binary" "$work/$name/roo"
chmod 755 "$work/$name/roo"
tar --create --directory "$work" --sort=name --owner=0 --group=0 "$name" | "${gzip[@]}" >"$files/$name.tar.gz"

(cd "$files" && sha256sum roo* >SHA256SUMS)
mkdir -p "$out"
rm -f "$out"/roo-*-linux-*.tar.gz "$out"/roo_*.deb
for file in "$files"/*; do
  mv "$file" "$out"
  echo "$out/${file##*/}"
done
