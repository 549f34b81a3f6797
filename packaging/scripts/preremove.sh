#!/bin/sh
# Called with "upgrade" (Debian) or 1 (RPM) when a new version follows: then keelson runs on
# until that is there. The service may be enabled where none runs, as in an image that is built.
set -e
case "$1" in upgrade | 1) exit 0 ;; esac
if command -v systemctl >/dev/null; then
	systemctl disable keelson.service keelson@.service || true
	[ ! -d /run/systemd/system ] || systemctl stop keelson.service 'keelson@*.service'
elif command -v rc-service >/dev/null; then
	rc-service --ifexists --ifstarted keelson stop
	rc-update --all delete keelson >/dev/null 2>&1 || : # fails for each runlevel that does not have it
fi
