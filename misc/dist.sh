#!/usr/bin/env bash
# Writes the files of a release: a tarball, the Debian package, an image archive for `docker load`, stack and Compose files
# that name the image, and SHA256SUMS. Replaces those of an earlier run.
#
#   misc/dist.sh BINARY DIRECTORY [IMAGE]
#
# IMAGE defaults to the variable of that name, or else to roo:latest. The image also gets Roo's version as a tag.
set -euo pipefail

die() { echo "dist: $*" >&2; exit 1; }

[ $# = 2 ] || [ $# = 3 ] || die "usage: misc/dist.sh BINARY DIRECTORY [IMAGE]"
binary=$1 out=$2 image=${3:-${IMAGE:-roo:latest}}
here=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
gzip=(gzip -n "-${ROO_GZIP_LEVEL:-6}")

umask 022
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
files=$work/files

# A GitHub repository's name may have capitals, and an image's name may not.
[[ ${image##*/} == *:* ]] || image=$image:latest
repository=${image%:*}
repository=${repository,,}
image=$repository:${image##*:}

# These two check the binary and the tools that the rest needs.
"$here/misc/image.sh" "$binary" "$image" >&2
package=$("$here/misc/release/deb.sh" "$binary" "$files")

version=$(dpkg-deb --field "$package" Version | sed 's/+git.*//')
name=roo-$version-linux-$(dpkg-deb --field "$package" Architecture)
docker tag "$image" "$repository:$version"
docker save "$repository:$version" "$image" | "${gzip[@]}" >"$files/$name.image.tar.gz"

for file in roo-docker-compose.yml misc/compose.yaml; do
  sed -e "s|{ROO_IMAGE:-roo:latest}|{ROO_IMAGE:-$repository:$version}|" "$here/$file" >"$files/${file##*/}"
done

"$here/misc/release/copy-manual.sh" "$work/$name"
(cd "$here" && cp --parents misc/{THIRD-PARTY-NOTICES,image.sh,rootfs.sh} misc/build/{preflight,strip}.sh "$work/$name")
install -m 644 "$here/misc/release/tarball.md" "$work/$name/README.md"
install -m 644 "$here/misc/deb/roo.service" "$work/$name/roo.service"
cat "$here/misc/deb/default" - >"$work/$name/roo.default" <<END

# Port 6300 stays on loopback until you set ROO_SECRET_FILE, ROO_PEERS or ROO_DNS.
ROO_RAFT_NEEDS_PEERS=true
END
# The symbol table stays: profiles need function names.
"$here/misc/build/strip.sh" "$binary" "$work/$name/roo"
chmod 755 "$work/$name/roo"
tar --create --directory "$work" --sort=name --owner=0 --group=0 "$name" | "${gzip[@]}" >"$files/$name.tar.gz"

(cd "$files" && sha256sum roo* compose.yaml >SHA256SUMS)
mkdir -p "$out"
rm -f "$out"/roo-*-linux-*.tar.gz "$out"/roo_*.deb
for file in "$files"/*; do
  mv "$file" "$out"
  echo "$out/${file##*/}"
done
