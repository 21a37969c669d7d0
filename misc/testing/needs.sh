# shellcheck shell=bash
# Sourced by the scripts that install programs, and by those that skip tests for a lack of them.

tools=$HOME/.cache/roo/tools
# The prefix of a printed command that needs root.
sudo=
[ "$(id -u)" = 0 ] || sudo="sudo "

# debian_packages TASK: on each line, a package that the task needs and a program or file of it.
debian_packages() {
  case $1 in
    core) printf '%s\n' 'pebble pebble' 'knot knotd' 'knot-dnsutils knsupdate' 'iproute2 ip' 'apache2-utils htpasswd' 'apache2-bin apache2' 'php-fpm php-fpm' 'openssl openssl' ;;
    test) debian_packages core && printf '%s\n' 'curl curl' 'caddy caddy' 'golang-go go' 'tinyproxy-bin tinyproxy' \
      'keepalived keepalived' 'haproxy haproxy' 'binutils objcopy' 'gcc cc' 'systemd systemd-analyze' 'shellcheck shellcheck' 'nats-server nats-server' \
      'prometheus prometheus' 'bind9-dnsutils dig' 'redis-server redis-server' 'nginx-light nginx' 'varnish varnishd' 'goaccess goaccess' 'jq jq' \
      'chromium chromium' 'glewlwyd glewlwyd' 'postgresql-client psql' 'postgresql pg_createcluster' 'bsdutils script' 'dpkg dpkg-deb' 'strace strace' \
      'tini tini' ;;
    bench) printf '%s\n' 'nginx-light nginx' 'haproxy haproxy' 'caddy caddy' 'etcd-server etcd' 'varnish varnishd' 'strace strace' 'wrk wrk' 'hey hey' 'nghttp2-client h2load' \
      'keepalived keepalived' 'curl curl' 'knot knotd' 'knot-dnsutils kdig' 'valgrind valgrind' 'pebble pebble' 'iproute2 ss' 'php-fpm php-fpm' \
      'chromium chromium' 'firefox-esr firefox-esr' 'libnss3-tools certutil' 'openssl openssl' \
      'gcc cc' 'make make' 'libssl-dev /usr/include/openssl/ssl.h' 'libpcre2-dev /usr/include/pcre2.h' 'zlib1g-dev /usr/include/zlib.h' ;;
    pgo) printf '%s\n' 'wrk wrk' 'hey hey' 'nghttp2-client h2load' 'php-fpm php-fpm' 'openssl openssl' 'procps kill' 'iproute2 ip' \
      'gcc cc' 'make make' 'libssl-dev /usr/include/openssl/ssl.h' 'libpcre2-dev /usr/include/pcre2.h' 'zlib1g-dev /usr/include/zlib.h' ;;
    apps) printf '%s\n' 'php-fpm php-fpm' 'mariadb-server-core mariadbd' 'wordpress /usr/share/wordpress' 'dokuwiki /usr/share/dokuwiki' \
      'mediawiki /usr/share/mediawiki' 'php-sqlite3 /usr/share/doc/php-sqlite3' 'nginx-light nginx' \
      'wordpress-theme-twentytwentythree /usr/share/wordpress/wp-content/themes/twentytwentythree' \
      'docker-registry docker-registry' 'skopeo skopeo' 'libapache2-mod-svn /usr/lib/apache2/modules/mod_dav_svn.so' 'subversion svn' \
      'mosquitto mosquitto' 'etcd-server etcd' 'etcd-client etcdctl' 'tomcat10-user /usr/share/tomcat10/skel' \
      'tomcat10-examples /usr/share/tomcat10-examples' ;;
    arm64) printf '%s\n' 'gcc-aarch64-linux-gnu aarch64-linux-gnu-gcc' 'libc6-dev-arm64-cross /usr/aarch64-linux-gnu/lib/libc.so' \
      'qemu-user qemu-aarch64' ;;
    release) echo 'docker-registry docker-registry' ;;
    fuzz) echo 'g++ g++' ;;
  esac
}

has() {
  # Debian adds the version to this program's name.
  if [ "$1" = php-fpm ] && compgen -G '/usr/sbin/php-fpm*' >/dev/null; then return; fi
  command -v "$1" >/dev/null || [ -x "/usr/sbin/$1" ] || [[ $1 == /* && -e $1 ]]
}

# Only Debian's own Python finds the modules of Debian's packages.
has_module() {
  /usr/bin/python3 -c "import $1" 2>/dev/null
}

# With ROO_TEST_NO_SKIP, which .ci/run sets, a test that cannot run is a failure.
may_skip() {
  [ -z "${ROO_TEST_NO_SKIP:-}" ]
}

# Whether this process may mount file systems and create network devices. Root in an ordinary container may not.
is_privileged() {
  [ "$(id -u)" = 0 ] && unshare --mount --net true 2>/dev/null
}

rustc_llvm_version() {
  rustc -vV | sed -n 's/^LLVM version: //p'
}

# Prints the path of an llvm-profdata of rustc's own LLVM version, or fails. Another version may misread rustc's profiles.
find_llvm_profdata() {
  local version program
  version=$(rustc_llvm_version)
  for program in "$(rustc --print target-libdir)/../bin/llvm-profdata" llvm-profdata; do
    if "$program" --version 2>/dev/null | grep -qwF "$version"; then
      command -v "$program"
      return
    fi
  done
  return 1
}

# conda_spec PACKAGE: the package with its pinned version, if any. A new linter's warnings must not fail an unchanged commit.
conda_spec() {
  case $1 in
    actionlint) echo actionlint=1.7.12 ;;
    biome) echo biome=2.4.10 ;;
    mdbook) echo mdbook=0.5.2 ;;
    nginx) echo nginx=1.31 ;;
    typescript) echo typescript=5.9.3 ;;
    *) echo "$1" ;;
  esac
}

# remedy NEED: prints how to add it, or nothing if this machine has it.
remedy() {
  local apt="${sudo}apt-get install" privileges="run the tests as root"
  has apt-get || apt="install the equivalent of Debian's"
  [ -n "$sudo" ] || privileges="run the tests outside a container, or start the container with --privileged"
  case $1 in
    root) is_privileged || echo "$privileges" ;;
    namespaces) [ "${ROO_TEST_NETWORK:-}" != host ] || echo "${sudo:+allow user namespaces, or }$privileges" ;;
    host-mounts) ! misc/isolate.sh grep -qE '[0-9a-f]{64}/[^ ]+ /etc/' /proc/self/mountinfo || echo "$privileges" ;;
    local-tmp) [[ ! $(stat -f -c %T "${TMPDIR:-/tmp}") =~ fuse|nfs|v9fs ]] || echo "set TMPDIR to a directory on a local file system, such as ext4" ;;
    ipv6) misc/isolate.sh grep -qsw lo /proc/net/if_inet6 || echo "enable IPv6 on loopback; in Docker, pass --sysctl net.ipv6.conf.all.disable_ipv6=0" ;;
    docker) docker version >/dev/null 2>&1 || echo "$apt docker.io, start Docker, and give $(id -un) access to its socket" ;;
    grpcio) has_module grpc || echo "$apt python3-grpcio" ;;
    python) [ -e "$tools/python/requirements.txt" ] || echo "$apt python3-venv" ;;
    moto_server | oidc-provider-mock) has "$1" || has "$tools/$1/bin/$1" || echo "$apt python3-venv" ;;
    llvm-profdata) find_llvm_profdata >/dev/null || echo "rustup component add llvm-tools" ;;
    crowdsec) "$tools/$1/bin/$1" -version >/dev/null 2>&1 || echo "${sudo}apt-get update && $apt libsqlite3-0" ;;
    actionlint | biome | oauth2-proxy | traefik | typescript)
      has "${1/typescript/tsc}" || has "$tools/$1/bin/${1/typescript/tsc}" || echo "micromamba create -c conda-forge -p $tools/$1 $(conda_spec "$1")" ;;
    *) has "$1" || echo "$apt $(debian_packages test | awk -v program="$1" '$2 == program { print $1 }')" ;;
  esac
}

# available WHAT NEED...: if a need is missing, fails and prints a line for the summary of misc/parts.sh.
available() {
  local what=$1 need fix code=0
  for need in "${@:2}"; do
    fix=$(remedy "$need")
    [ -z "$fix" ] || { printf 'skipped\t%s\t%s\t%s\n' "$what" "$need" "$fix"; code=1; }
  done
  return "$code"
}

# unmet_needs TARGET TEST...: prints the lines of `available` for these tests, by tests/needs.txt.
# Fails if a pattern there matches no test.
unmet_needs() {
  local target pattern needs name matched
  while read -r target pattern needs; do
    [ "$target" = "$1" ] || continue
    matched=
    for name in "${@:2}"; do
      # shellcheck disable=SC2053 # a pattern
      [[ $name == $pattern ]] || continue
      matched=yes
      # shellcheck disable=SC2086 # a list
      ! may_skip || available "$name" $needs || true
    done
    [ -n "$matched" ] || { echo "tests/needs.txt: no test of $target matches '$pattern': correct or remove the line" >&2; return 1; }
  done <tests/needs.txt
}
