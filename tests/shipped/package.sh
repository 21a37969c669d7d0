# shellcheck shell=bash
# The Debian package under systemd, by the steps of docs/how-to/{install,php,backup}.md. Sourced by machine.sh.

# install_package old|new
install_package() {
  local script package
  # Up to 0.10.0, the script was at the top of misc/.
  script=$(find "/opt/$1/source/misc" -name deb.sh)
  package=$(DPKG_DEB_COMPRESSOR_TYPE=none "$script" "/opt/$1/roo" "/root/$1")
  dpkg --install "$package"
}

configure() { printf '%s\n' "$@" >>/etc/default/roo; }
extend_unit() { printf '%s\n' '[Service]' "$2" | systemctl edit --stdin --drop-in "$1" roo; }
main_process() { systemctl show --property MainPID --value roo; }
serving_process() { roo status --json | sed -n 's/^  "process": \([0-9]*\),$/\1/p'; }
runs_the_installed_binary() { [ "/proc/$(main_process)/exe" -ef /usr/bin/roo ]; }

# refuses_to_reload SETTING REASON
refuses_to_reload() {
  local process
  process=$(serving_process)
  configure "$1"
  prints 'failed' systemctl reload roo
  eventually prints "$2" log_of_package
  [ "$(serving_process)" = "$process" ]
  sed -i '$d' /etc/default/roo
}

# drains_at_a_restart_after COMMAND...: the download runs in the process that COMMAND replaces.
drains_at_a_restart_after() {
  local download
  rm -f download
  get --max-time 60 --no-buffer --output download https://shop.example/slow.php &
  download=$!
  eventually test -s download
  "$@"
  systemctl restart roo
  wait "$download"
  prints '^done$' cat download
  serves_the_proxied_site
}

# restarts_at_a_crash_after COMMAND...: an event stream keeps each process draining that COMMAND replaces.
restarts_at_a_crash_after() {
  local restarts
  restarts=$(systemctl show --property NRestarts --value roo)
  "$@"
  kill -KILL "$(serving_process)"
  # Well before the streams end, but with time for a busy machine.
  get --retry 45 --retry-delay 1 --retry-all-errors --output /dev/null https://shop.example/ 2>/dev/null
  [ "$(systemctl show --property NRestarts --value roo)" = $((restarts + 1)) ]
}

# with_a_stream COMMAND...
with_a_stream() {
  rm -f events
  get --max-time 600 --no-buffer --output events http://events.example/events.php 2>/dev/null &
  eventually test -s events
  "$@"
}

reload_twice() {
  with_a_stream systemctl reload roo
  with_a_stream systemctl reload roo
}

# rolls_back_and_forth: in place, which needs the feature level of the old release.
rolls_back_and_forth() {
  local process
  process=$(main_process)
  install_package old
  eventually runs_the_installed_binary
  [ "$(main_process)" = "$process" ]
  systemctl reload roo
  restarts_at_a_crash_after with_a_stream install_package new
}

test_package() {
  local visitor serial backup
  systemd-run --quiet --unit test-app php -S 127.0.0.1:3000 -t /srv/site
  # shellcheck disable=SC2016
  echo '<?php @ob_end_flush(); for ($i = 0; $i < 600; $i++) { echo ":", PHP_EOL; flush(); sleep(1); }' >/srv/site/events.php
  systemd-run --quiet --unit test-events --setenv PHP_CLI_SERVER_WORKERS=8 php -S 127.0.0.1:3001 -t /srv/site
  install_package old
  configure "ROO_ACME_DIRECTORY=${directory:?}" ROO_WORKERS=1
  configure "ROO_FEATURE_LEVEL=$(roo version | grep -oP 'feature level \K[0-9]+')"
  systemctl enable --now roo
  eventually roo route add shop.example localhost:3000
  roo route add http://events.example localhost:3001
  serves_the_proxied_site
  serial=$(certificate)

  echo "an upgrade fails no request, and applies a changed value"
  sed -i 's/^ROO_WORKERS=1/ROO_WORKERS=2/' /etc/default/roo
  (while [ ! -e upgraded ]; do get --max-time 60 --output /dev/null https://shop.example/; sleep 0.2; done) &
  visitor=$!
  install_package new
  eventually runs_the_installed_binary
  touch upgraded
  wait "$visitor"
  grep -qz '^ROO_WORKERS=2$' "/proc/$(serving_process)/environ"

  echo "a crash is noticed while older processes drain"
  restarts_at_a_crash_after reload_twice
  rolls_back_and_forth
  sed -i '/^ROO_FEATURE_LEVEL/d' /etc/default/roo

  echo "a reload applies a setting, or says why not"
  configure ROO_ACCESS_LOG=/var/log/roo/access.log ROO_ACCESS_LOG_MASK=24,48
  systemctl reload roo
  get --output /dev/null https://shop.example/
  eventually prints '"client":"10.99.0.0"' cat /var/log/roo/access.log
  refuses_to_reload ROO_WORKERS=many 'not applied: ROO_WORKERS'
  refuses_to_reload ROO_HTTP=:81 'only a restart can change --http'

  echo "the access log is rotated"
  logrotate --force /etc/logrotate.d/roo
  eventually test -f /var/log/roo/access.log
  test -s /var/log/roo/access.log.1

  echo "a stop drains, also after a handover"
  echo '<?php @ob_end_flush(); echo "started", PHP_EOL; flush(); sleep(10); echo "done";' >/srv/site/slow.php
  drains_at_a_restart_after systemctl reload roo
  drains_at_a_restart_after roo upgrade

  echo "another user cannot read the secret, and is told the fix"
  prints 'with sudo' runuser -u nobody -- roo token
  prints 'with sudo' runuser -u nobody -- roo secret show

  echo "the CLI finds a node with another address, and a secret that only systemd reads"
  roo secret show >/root/credential
  extend_unit credential $'LoadCredential=secret:/root/credential\nEnvironment=ROO_SECRET_FILE=%d/secret'
  configure "ROO_API=${address:?}:7299"
  systemctl restart roo
  eventually roo token ls
  rm /etc/systemd/system/roo.service.d/credential.conf
  sed -i '$d' /etc/default/roo

  echo "files and PHP"
  configure ROO_FILE_ROOTS=/srv ROO_UNIX_UPSTREAMS=/run/php
  extend_unit php SupplementaryGroups=www-data
  systemctl restart roo
  serves_the_proxied_site
  add_file_and_php_sites roo
  serves_all_sites

  echo "a new line in /etc/hosts"
  roo route add http://shop.example/lan http://app.lan:3000
  echo '127.0.0.1 app.lan' >>/etc/hosts
  eventually prints '^cli-server$' get http://shop.example/lan

  echo "a backup and its restore"
  install -d -o roo -m 700 /var/backups/roo
  extend_unit backups ReadWritePaths=/var/backups/roo
  configure ROO_BACKUP_DIR=/var/backups/roo
  systemctl restart roo
  eventually newest_backup /var/backups/roo
  backup=$(newest_backup /var/backups/roo)
  roo secret show >roo.secret
  systemctl stop roo
  rm -r /var/lib/roo
  install -o roo -m 600 roo.secret /etc/roo/secret
  configure ROO_AWAIT_RESTORE=true ROO_SECRET_FILE=/etc/roo/secret
  systemctl start roo
  eventually roo restore "$backup"
  serves_all_sites
  [ "$(certificate)" = "$serial" ]
}

log_of_package() { journalctl --unit roo --output cat; }
remove_package() { dpkg --purge roo; }
