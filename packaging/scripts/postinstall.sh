#!/bin/sh
# A history and backups retain deleted Secrets, so an upgrade does not turn them on.
if [ -e /etc/keelson/.unprotected ]; then
	if grep -q '^history-retention:' /etc/keelson/keelson.yaml; then
		sed -E -i 's/^(history-retention|snapshot-schedule|snapshot-dir|restore-if-empty|restore-origin):/#&/' /etc/keelson/keelson.yaml || exit
		echo "keelson: the history and daily snapshots stay off. To turn them on, edit /etc/keelson/keelson.yaml."
	fi
	rm /etc/keelson/.unprotected
fi

# A private copy of the settings stays readable for the service, because it inherits the directory's group.
{ chgrp keelson /etc/keelson && chmod g+s /etc/keelson; } 2>/dev/null || true

# These files can hold passwords. An upgrade keeps the mode of a file that was edited.
passwords=$(sed -nE 's|^[^#]*password[_-]file=(/etc/keelson/[A-Za-z0-9_./-]+).*|\1|p' /etc/keelson/*.yaml 2>/dev/null) || true
# shellcheck disable=SC2086 # the names have no spaces
find -H /etc/keelson/*.yaml /etc/keelson/*s3.env /etc/keelson/token $passwords -maxdepth 0 -type f -perm -004 \
	-exec chgrp keelson {} \; -exec chmod g=r,o= {} \; 2>/dev/null || true

# A new version takes over where the old one ran. Nothing is started that did not run.
#
# The upgrade neither waits for the restart nor fails with it: a node without a majority
# never becomes ready, and a failed script leaves the package half configured.
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
	systemctl --no-block try-restart keelson.service 'keelson@*.service' || true
elif command -v rc-service >/dev/null; then
	rc-service --ifexists --ifstarted keelson restart || true
fi
