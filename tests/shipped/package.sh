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
runs_the_installed_binary() { [ "/proc/$(main_process)/exe" -ef /usr/bin/roo ]; }

# refuses_to_reload SETTING REASON
refuses_to_reload() {
  local process
  process=$(main_process)
  configure "$1"
  prints 'failed' systemctl reload roo
  eventually prints "$2" log_of_package
  [ "$(main_process)" = "$process" ]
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

test_package() {
  local visitor serial backup
  systemd-run --quiet --unit test-app php -S 127.0.0.1:3000 -t /srv/site
  install_package old
  configure "ROO_ACME_DIRECTORY=${directory:?}"
  systemctl enable --now roo
  eventually roo route add shop.example localhost:3000
  serves_the_proxied_site
  serial=$(certificate)

  echo "an upgrade fails no request"
  (while [ ! -e upgraded ]; do get --max-time 60 --output /dev/null https://shop.example/; sleep 0.2; done) &
  visitor=$!
  install_package new
  eventually runs_the_installed_binary
  touch upgraded
  wait "$visitor"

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
