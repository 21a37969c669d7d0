#!/usr/bin/env bash
# The part of run.sh that runs inside the machine. Each scenario installs the last release, upgrades it, serves a proxied site,
# files and PHP, and restores a scheduled backup on an empty node. Certificates come from Pebble.
set -euo pipefail
[ "$(systemd-detect-virt --container)" = systemd-nspawn ] || { echo "start this with tests/shipped/run.sh" >&2; exit 2; }
cd /opt/new/source/tests/shipped
# shellcheck source=tests/shipped/package.sh
. ./package.sh
# shellcheck source=tests/shipped/containers.sh
. ./containers.sh

readonly address=10.99.0.1
readonly directory=https://$address:14000/dir

# eventually COMMAND...: repeats it until it succeeds.
eventually() {
  local output deadline=$((SECONDS + 150))
  until output=$("$@" 2>&1); do
    ((SECONDS < deadline)) || { printf 'timed out: %s\n%s\n' "$*" "$output"; return 1; }
    sleep 1
  done
}

# prints PATTERN COMMAND...
prints() {
  local output
  output=$("${@:2}" 2>&1) || true
  grep -qE -- "$1" <<<"$output" || { printf 'expected "%s" from: %s\n%s\n' "$1" "${*:2}" "$output"; return 1; }
}

get() { curl --silent --show-error --fail-with-body --max-time 10 --cacert /root/issuer.pem "$@"; }
certificate() { get --output /dev/null --write-out '%{certs}' https://shop.example/ | grep -m 1 '^Serial'; }
serves_the_proxied_site() { eventually prints '^cli-server$' get https://shop.example/; }

serves_all_sites() {
  serves_the_proxied_site
  eventually prints '^a file$' get https://files.example/page.txt
  eventually prints '^a file$' get https://blog.example/page.txt
  eventually prints '^fpm-fcgi$' get https://blog.example/
}

# add_file_and_php_sites ROO_COMMAND...
add_file_and_php_sites() {
  "$@" route add files.example file:/srv/site
  "$@" route add blog.example "fastcgi+unix:$(echo /run/php/php[0-9]*-fpm.sock)" --files-root /srv/site
}

# newest_backup DIRECTORY
newest_backup() { find "$1" -name '*.backup' | sort | tail -n 1 | grep .; }

start_pebble() {
  local root=/usr/local/share/ca-certificates/pebble.crt key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc)
  openssl req -x509 -quiet "${key[@]}" -subj /CN=root -keyout root.key -out "$root"
  openssl req -x509 -quiet "${key[@]}" -subj /CN=pebble -keyout pebble.key -out pebble.pem -CA "$root" -CAkey root.key \
    -addext "subjectAltName=IP:$address" -addext basicConstraints=CA:FALSE
  cat "$root" >>/etc/ssl/certs/ca-certificates.crt
  cat >pebble.json <<END
{"pebble": {"listenAddress": "$address:14000", "managementListenAddress": "$address:15000", "httpPort": 80, "tlsPort": 443,
  "certificate": "/root/pebble.pem", "privateKey": "/root/pebble.key"}}
END
  systemd-run --quiet --unit test-ca --setenv PEBBLE_VA_NOSLEEP=1 pebble -config /root/pebble.json
  eventually curl --fail --output issuer.pem "https://$address:15000/roots/0"
}

cd /root
systemctl is-system-running --wait --quiet || true
dpkg-query --show systemd docker.io pebble
ip link add lan up type bridge
ip address add "$address/24" dev lan
printf '%s\n' '127.0.0.1 localhost' "$address shop.example files.example blog.example events.example" >/etc/hosts
# No server listens there, so other names fail at once.
echo "nameserver $address" >/etc/resolv.conf
mkdir -p /srv/site
echo 'a file' >/srv/site/page.txt
echo '<?php echo PHP_SAPI;' >/srv/site/index.php
start_pebble

[ $# != 0 ] || set -- package compose stack
failed=0
set +e
for scenario in "$@"; do
  echo "-- $scenario"
  # In a condition, the subshell would ignore `set -e`.
  (
    set -eE
    trap 'echo "failed: $BASH_COMMAND (${BASH_SOURCE[0]}:$LINENO)" >&2' ERR
    "test_$scenario"
  )
  code=$?
  [ "$code" = 0 ] || { failed=$((failed + 1)); "log_of_$scenario" 2>&1 | tail -n 30; }
  "remove_$scenario" >/dev/null 2>&1
done
echo "$(($# - failed)) passed, $failed failed"
[ "$failed" = 0 ]
