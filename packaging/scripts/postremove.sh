#!/bin/sh
# Data is never removed with the program.
set -e
[ ! -d /run/systemd/system ] || systemctl daemon-reload || true
if [ "$1" = purge ] && [ -d /var/lib/keelson ]; then
	echo "keelson: its data is still in /var/lib/keelson, and any snapshots are in /var/backups/keelson"
fi
