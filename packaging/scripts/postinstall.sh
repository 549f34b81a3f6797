#!/bin/sh
# A history and backups retain deleted Secrets, so an upgrade does not turn them on.
if [ -e /etc/keelson/.unprotected ]; then
	if grep -q '^history-retention:' /etc/keelson/keelson.yaml; then
		sed -E -i 's/^(history-retention|snapshot-schedule|snapshot-dir|restore-if-empty|restore-origin):/#&/' /etc/keelson/keelson.yaml || exit
		echo "keelson: the history and daily snapshots stay off. To turn them on, edit /etc/keelson/keelson.yaml."
	fi
	rm /etc/keelson/.unprotected
fi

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
