#!/bin/sh
# The user and group that the service runs as. Alpine has only BusyBox's commands.
set -e
if ! getent group keelson >/dev/null; then
	if command -v groupadd >/dev/null; then groupadd --system keelson; else addgroup -S keelson; fi
fi
if ! getent passwd keelson >/dev/null; then
	if command -v useradd >/dev/null; then
		useradd --system --gid keelson --home-dir /var/lib/keelson --no-create-home --shell /usr/sbin/nologin keelson
	else
		adduser -S -D -H -G keelson -h /var/lib/keelson -s /sbin/nologin keelson
	fi
fi

# An upgrade replaces a config file that was never edited. postinstall.sh compares the two.
if [ -f /etc/keelson/keelson.yaml ] && ! grep -q '^history-retention:\|^snapshot-schedule:' /etc/keelson/keelson.yaml; then
	: >/etc/keelson/.unprotected
fi
