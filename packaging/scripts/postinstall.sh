#!/bin/sh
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
