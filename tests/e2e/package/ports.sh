#!/usr/bin/env bash
# Installs the package on two machines, and grows the first into a cluster by docs/how-to/manage-nodes.md.
# Run `ports.sh BINARY ipv4|ipv6` in an empty directory, in new network, mount and PID namespaces.
set -euxo pipefail
roo=$1
case $2 in
  ipv4) network=10.0.0. first_node=10.0.0.1:6300 ;;
  ipv6) network=fd00:: first_node='[fd00::1]:6300' ;;
esac
deb=$(dirname "$0")/../../../misc/deb
PATH=$PWD/bin:$PATH:/usr/sbin:/sbin

eventually() {
  local deadline=$((SECONDS + 120))
  until "$@"; do
    ((SECONDS < deadline)) || { tail -n 20 ./*.log && return 1; }
    sleep 0.2
  done
}

# configure MACHINE [EARLIER_VERSION]: what dpkg does, below the machine's directory.
configure() {
  install -D "$deb/default" "$1/usr/share/roo/default/roo"
  install -D "$deb/roo-agent.default" "$1/usr/share/roo/default/roo-agent"
  DPKG_ROOT=$PWD/$1 sh "$deb/postinst" configure "${2:-}"
}

# start MACHINE: runs Roo with the environment that systemd would read.
start() {
  local variables
  mapfile -t variables < <(grep -rhoP '^(Environment=)?\KROO_.*' "$1/etc")
  ip netns exec "$1" env "${variables[@]}" "$roo" run --acme-directory internal --data-dir "$1/var/lib/roo" >>"$1.log" 2>&1 &
  eventually ip netns exec "$1" curl --silent --fail --noproxy '*' 127.0.0.1:6299/readyz
}

# cli MACHINE ARGUMENT...
cli() { ROO_DATA_DIR=$1/var/lib/roo ip netns exec "$1" "$roo" "${@:2}"; }

open_ports() {
  ip netns exec "$1" ss --no-header --listening --numeric --tcp --udp |
    awk '$5 !~ /^127\./ { sub(/.*:/, "", $5); print $5 }' | sort -nu | xargs
}

# The user roo seems to exist, so the package does not create it.
install -D /dev/stdin bin/getent <<<'#!/bin/sh'
mount -t tmpfs none /run
for number in 1 2; do ip netns add "node$number"; done
ip link add eth0 netns node1 type veth peer name eth0 netns node2
for number in 1 2; do
  ip -n "node$number" address add "$network$number/24" dev eth0 nodad
  ip -n "node$number" link set eth0 up
  ip -n "node$number" link set lo up
done

echo "existing nodes get no new setting"
mkdir -p purged/var/lib/roo/wal
install -D "$deb/roo.service" tarball/etc/systemd/system/roo.service
configure upgraded 0.9.0
configure purged
configure tarball
if grep -r ROO_RAFT upgraded purged tarball; then exit 1; fi

echo "a new installation opens only the proxy's ports, also after its first upgrade"
configure node1
configure node1 0.10.0
start node1
[ "$(open_ports node1)" = "80 443" ]
eventually cli node1 kv put greeting hello

echo "a single node's data does not open the Raft port"
kill "$!"
wait "$!"
start node1
[ "$(open_ports node1)" = "80 443" ]

echo "a second node joins"
cli node1 secret show >roo.secret
kill "$!"
wait "$!"
echo "ROO_SECRET_FILE=$PWD/roo.secret" >>node1/etc/default/roo
[ "$2" = ipv4 ] || echo "ROO_PEERS=${network}2" >>node1/etc/default/roo
start node1
[ "$(open_ports node1)" = "80 443 6300" ]

configure node2
printf '%s\n' "ROO_PEERS=${network}1" "ROO_SECRET_FILE=$PWD/roo.secret" >>node2/etc/default/roo
start node2
export ROO_SECRET_FILE=$PWD/roo.secret
[ "$(eventually cli node2 kv get greeting)" = hello ]
eventually cli node2 kv put greeting again
[[ $(eventually cli node2 node ls) == *"$first_node"* ]]

echo "a member that loses ROO_PEERS stays in its cluster"
kill "$!"
wait "$!"
sed -i '/^ROO_PEERS=/d' node2/etc/default/roo
start node2
[ "$(open_ports node2)" = "80 443 6300" ]
eventually cli node2 kv put greeting back

echo "also if ROO_RAFT names only its port"
kill "$!"
wait "$!"
echo ROO_RAFT=6300 >>node2/etc/default/roo
start node2
eventually cli node2 kv put greeting port
