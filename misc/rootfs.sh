#!/usr/bin/env bash
# Assembles the file system of Roo's image: the binary, its shared libraries, CA roots and resolver configuration.
# Fails if the image could not verify certificates or resolve names.
#
#   misc/rootfs.sh BINARY DIRECTORY
#
# SSL_CERT_FILE names the CA bundle. Without it, the usual paths are searched below SYSROOT (default /).
set -euo pipefail

die() { echo "image: $*" >&2; exit 1; }

[ $# = 2 ] || die "usage: misc/rootfs.sh BINARY DIRECTORY"
binary=$1 root=$2
here=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

[ "$(uname -s)" = Linux ] || die "this host does not build Linux binaries: run 'docker build -t roo:latest .' instead"
if [ ! -f "$binary" ] || [ ! -x "$binary" ]; then die "there is no program at $binary: build it first"; fi
for tool in ldd objcopy; do
  command -v "$tool" >/dev/null || die "$tool is missing: install it (Debian: libc-bin, binutils)"
done

# Prints the paths of the shared libraries that a file needs, the loader included.
libraries_of() {
  local listing missing
  listing=$(ldd "$1" 2>/dev/null || true)
  missing=$(awk '/not found/ { print $1 }' <<<"$listing")
  [ -z "$missing" ] || die "$1 needs libraries that this host lacks: $missing"
  sed -n 's/[^/]*\(\/[^ ]*\).*/\1/p' <<<"$listing"
}

# Copies the licence of the host's package that has this file, and records the package's version, by which its source is found.
add_notice_of() {
  local file package notices=$root/usr/share/doc
  file=$(realpath "$1")
  # dpkg may know a file in /usr/lib by its path in /lib.
  package=$(dpkg-query --search "$file" "${file#/usr}" 2>/dev/null | grep -v diversion | sed -n '1s/: .*//p') || true

  if [ -n "$package" ] && [ -e "/usr/share/doc/${package%:*}/copyright" ]; then
    install -D -m 644 -t "$notices/${package%:*}" "/usr/share/doc/${package%:*}/copyright"
    cp -R /usr/share/common-licenses "$root/usr/share"
    {
      grep -E '^(PRETTY_NAME|HOME_URL)=' /etc/os-release
      dpkg-query --show --showformat='apt-get source ${source:Package}=${source:Version}\n' "$package"
    } >"$notices/${package%:*}/source"
  elif package=$(rpm --query --file --queryformat '%{NAME}' "$file" 2>/dev/null) && [ -d "/usr/share/licenses/$package" ]; then
    cp -RL "/usr/share/licenses/$package" "$notices"
    rpm --query --file --queryformat '%{SOURCERPM}\n' "$file" >"$notices/$package/source"
  else
    echo "image: found no licence for $1: add it before you distribute the image" >&2
  fi
}

# Copies files to the same paths in the image, where the copied loader looks for them.
add() {
  local file
  for file in "$@"; do
    install -D -m 755 "$file" "$root$file"
    add_notice_of "$file"
  done
}

add_libraries_of() {
  local listing libraries
  listing=$(libraries_of "$1")
  [ -n "$listing" ] || return 0
  mapfile -t libraries <<<"$listing"
  add "${libraries[@]}"
}

# Before version 2.34, glibc loads /etc/hosts and DNS support at run time, so ldd does not list it.
add_nss_modules() {
  local version libc name module
  version=$(getconf GNU_LIBC_VERSION 2>/dev/null) || return 0
  version=${version#glibc }
  [ "$(printf '%s\n' "$version" 2.34 | sort -V | head -n 1)" != 2.34 ] || return 0
  libc=$(libraries_of "$binary" | grep '/libc\.so') || die "$binary is static and could not resolve names: link it dynamically"
  for name in libnss_files.so.2 libnss_dns.so.2; do
    module=$(dirname "$libc")/$name
    [ -r "$module" ] || die "glibc $version needs $module to resolve names: install it, or run 'docker build -t roo:latest .'"
    add "$module"
    add_libraries_of "$module"
  done
}

add_ca_roots() {
  local bundle=${SSL_CERT_FILE:-} path
  # Debian, Alpine and Arch; Fedora and RHEL (two); openSUSE; others.
  for path in /etc/ssl/certs/ca-certificates.crt /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem \
    /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/ca-bundle.pem /etc/ssl/cert.pem; do
    if [ -z "$bundle" ] && [ -s "${SYSROOT:-}$path" ]; then bundle=${SYSROOT:-}$path; fi
  done
  [ -n "$bundle" ] || die "this host has no CA roots: install ca-certificates, or set SSL_CERT_FILE to a PEM bundle"
  grep -qs -- '-----BEGIN CERTIFICATE-----' "$bundle" ||
    die "$bundle has no CA roots: install ca-certificates, or set SSL_CERT_FILE to a PEM bundle"
  install -D -m 644 "$bundle" "$root/etc/ssl/certs/ca-certificates.crt"
  # The bundle is generated, so no package lists it. This program comes in one package with the certificates.
  add_notice_of "$(PATH=$PATH:/usr/sbin command -v update-ca-certificates update-ca-trust || echo "$bundle")"
}

umask 022
mkdir -p "$root"/{usr/bin,usr/share/doc,etc,data,backups,tmp}
# A new volume gets the mode of its directory here, and must be writable for any `user` of the container.
chmod 1777 "$root"/{data,backups,tmp}
add_ca_roots
add_nss_modules
add_libraries_of "$binary"
"$here/misc/build/strip.sh" "$binary" "$root/usr/bin/roo"
chmod 755 "$root/usr/bin/roo"
install -D -m 644 -t "$root/usr/share/doc/roo" "$here"/LICENSE-* "$here/misc/THIRD-PARTY-NOTICES"
printf 'root:x:0:0:root:/data:/usr/bin/roo\nnobody:x:65534:65534:nobody:/:/usr/bin/roo\n' >"$root/etc/passwd"
printf 'root:x:0:\nnogroup:x:65534:\n' >"$root/etc/group"
printf 'hosts: files dns\n' >"$root/etc/nsswitch.conf"
# Without it, glibc uses only the first line of /etc/hosts for a name.
printf 'multi on\n' >"$root/etc/host.conf"
