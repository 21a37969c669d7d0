#!/usr/bin/env bash
# Has the tarball, the package and the image of misc/dist.sh each serve a request over HTTPS: `misc/release/check-dist.sh DIRECTORY`.
# The nodes listen on free ports of loopback, and use their own CA.
set -euo pipefail
cd "${1:?usage: misc/release/check-dist.sh DIRECTORY}"

work=$(mktemp -d)
process='' container=''

stop() {
  [ -z "$process" ] || { kill "$process" && wait "$process"; } || true
  [ -z "$container" ] || docker rm --force --volumes "$container" >/dev/null
  process='' container=''
}
trap 'stop; rm -rf "$work"' EXIT

# serves ADDRESS CLI...: adds a route with that command, and requests the route at that address.
serves() {
  [ -n "$1" ] && "${@:2}" route add check.localhost --respond served >/dev/null && "${@:2}" ca root >"$work/ca.pem" &&
    [ "$(curl -sS --max-time 10 --noproxy '*' --cacert "$work/ca.pem" --connect-to "::$1" https://check.localhost/)" = served ]
}

# logged_address LISTENER
logged_address() {
  grep "\"listener\":\"$1\"" "$work/log" | grep -om 1 '127.0.0.1:[0-9]*'
}

# binary_serves NAME PATH
binary_serves() {
  local api
  api=$(logged_address api) && serves "$(logged_address https)" env "ROO_ADDR=$api" "ROO_DATA_DIR=$work/$1-data" "$2"
}

image_serves() {
  serves "$(docker port "$container" 443/tcp)" docker exec "$container" roo
}

# check NAME COMMAND...: repeats the command for up to two minutes, while the node runs. Then it stops the node.
check() {
  local deadline=$((SECONDS + 120))
  until "${@:2}" 2>"$work/error"; do
    if ((SECONDS > deadline)) || ! kill -0 "$process" 2>/dev/null; then
      cat "$work/log" "$work/error" >&2
      echo "the $1 does not serve HTTPS" >&2
      exit 1
    fi
    sleep 0.5
  done
  stop
  echo "the $1 serves HTTPS"
}

# check_binary NAME PATH
check_binary() {
  : >"$work/log"
  "$2" run --acme-directory internal --data-dir "$work/$1-data" --{http,https,api,raft}=127.0.0.1:0 >>"$work/log" 2>&1 &
  process=$!
  check "$1" binary_serves "$@"
}

archive=$(echo roo-*.image.tar.gz)
tar --extract --file "${archive/.image/}" --directory "$work"
check_binary tarball "$work"/roo-*/roo

dpkg-deb --extract roo_*.deb "$work/package"
check_binary package "$work/package/usr/bin/roo"

docker load --quiet <"$archive" >/dev/null
image=$(grep -oP 'ROO_IMAGE:-\K[^}]+' compose.yaml)
container=$(docker create --pull never --publish 127.0.0.1::443 "$image" run --acme-directory internal)
docker start --attach "$container" >"$work/log" 2>&1 &
process=$!
check image image_serves
