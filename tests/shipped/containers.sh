# shellcheck shell=bash
# The image with misc/compose.yaml and with roo-docker-compose.yml. Sourced by machine.sh.

# Builds roo:old, roo:new, and an application that runs the machine's PHP.
build_images() {
  local release
  ! docker image inspect app >/dev/null 2>&1 || return 0
  # The default image store since Docker 29.
  mkdir -p /etc/docker
  echo '{"features": {"containerd-snapshotter": true}}' >/etc/docker/daemon.json
  systemctl restart docker
  for release in old new; do /opt/new/source/misc/image.sh "/opt/$release/roo" "roo:$release"; done
  docker create --name measured roo:new
  [ "$(docker export measured | wc --bytes)" -le "$ROO_IMAGE_BYTES_MAX" ]
  docker rm --volumes measured
  (cd / && tar --create lib*) |
    docker import --change "CMD [\"$(realpath /usr/bin/php)\", \"-S\", \"0.0.0.0:80\", \"-t\", \"/srv/site\"]" - app
}

readonly application=(--name app --network forenet --label roo.host=shop.example --label roo.port=80 --stop-signal KILL
  --mount 'type=bind,source=/usr,target=/usr,readonly' --mount 'type=bind,source=/srv,target=/srv,readonly' app)
readonly settings=(ROO_FILE_ROOTS=/srv ROO_UNIX_UPSTREAMS=/run/php)

write_mounts() {
  cat >mounts.yml <<END
version: "3.7"
services:
  roo:
    volumes: ["/srv:/srv:ro", "/run/php:/run/php"]
END
}

container() { docker ps --quiet --filter name=^roo --filter health=healthy | grep .; }
in_container() { docker exec --interactive "$(container)" roo "$@"; }

# A route to a short name that is also a top-level domain.
serves_by_name() {
  in_container route add http://shop.example/named http://app
  eventually prints '^cli-server$' get http://shop.example/named
}

# backs_up DEPLOY_COMMAND...
backs_up() {
  echo "a backup outside the volume is reported"
  ROO_BACKUP_DIR=/forgotten "$@"
  eventually prints '/forgotten, which is deleted with its container' in_container doctor --skip dns
  echo "a backup and its restore"
  "$@"
  eventually prints '^backup.* ago' in_container status
  eventually prints '^ok +backup' in_container doctor --skip dns
  in_container secret show >roo.secret
}

# restores SERIAL
restores() {
  docker cp "$(container):/backups" .
  eventually in_container restore "/$(newest_backup backups)"
  serves_all_sites
  [ "$(certificate)" = "$1" ]
}

# compose_up old|new
compose_up() {
  cp "/opt/$1/source/misc/compose.yaml" .
  ROO_IMAGE=roo:$1 docker --log-level error compose --progress quiet --file compose.yaml --file mounts.yml up --detach --wait
}

test_compose() {
  local serial
  build_images
  cd "$(mktemp -d)" || return
  write_mounts
  printf '%s\n' "${settings[@]}" "ROO_ACME_DIRECTORY=${directory:?}" >.env
  compose_up old
  docker run --detach "${application[@]}"
  serves_the_proxied_site
  serial=$(certificate)

  echo "an upgrade, files and PHP"
  compose_up new
  serves_the_proxied_site
  add_file_and_php_sites in_container
  serves_all_sites
  serves_by_name

  backs_up compose_up new
  docker rm --force roo
  docker volume rm roo-data
  printf '%s\n' ROO_AWAIT_RESTORE=true "ROO_SECRET=$(cat roo.secret)" >>.env
  compose_up new
  restores "$serial"
}

log_of_compose() { docker logs roo; }

remove_compose() {
  docker rm --force roo app
  docker network rm forenet
}

is_replaced() {
  local current
  current=$(container) && [ "$current" != "$1" ]
}

# deploy old|new [OPTION...]
deploy() {
  local before
  before=$(container || true)
  env "${settings[@]}" "ROO_ACME_DIRECTORY=${directory:?}" "ROO_IMAGE=roo:$1" \
    docker stack deploy --detach --resolve-image never -c mounts.yml -c "/opt/$1/source/roo-docker-compose.yml" "${@:2}" roo
  eventually is_replaced "$before"
}

test_stack() {
  local serial
  build_images
  cd "$(mktemp -d)" || return
  write_mounts
  docker swarm init --advertise-addr "${address:?}" >/dev/null
  docker network create --driver overlay --attachable forenet
  docker node update --label-add load_balancer=true "$(docker info --format '{{.Swarm.NodeID}}')"
  deploy old
  docker service create --detach --no-resolve-image "${application[@]}"
  serves_the_proxied_site
  serial=$(certificate)

  echo "an upgrade, files and PHP"
  # With the deploying shell's own proxy, Roo would not reach the CA.
  HTTPS_PROXY=http://127.0.0.1:9 deploy new
  serves_the_proxied_site
  add_file_and_php_sites in_container
  serves_all_sites
  serves_by_name

  backs_up deploy new
  docker stack rm roo
  eventually docker volume rm roo_roo-data
  docker secret create roo_secret roo.secret
  echo '{version: "3.7", services: {roo: {secrets: [roo_secret]}}, secrets: {roo_secret: {external: true}}}' >roo-secret.yml
  ROO_AWAIT_RESTORE=true deploy new -c roo-secret.yml
  restores "$serial"
}

log_of_stack() {
  docker service ps --no-trunc roo_roo
  docker logs "$(docker ps --latest --quiet --filter name=^roo)"
}

remove_stack() { docker swarm leave --force; }
