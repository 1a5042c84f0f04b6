#!/bin/sh
# shellcheck disable=SC2086 # Each unit is a word.
# Stops the node, the other services and the timers, unless this is an upgrade. Keys, data and the users are never removed.
set -e
units="sealmq.service sealmq-sidecar.service sealmq-outbox.service sealmq-web.service
	sealmq-verify.timer sealmq-prune.timer sealmq-renew.timer sealmq-report.timer"
case "$1" in
remove | 0) # dpkg, rpm
	if [ -z "$DPKG_ROOT" ] && [ -d /run/systemd/system ]; then
		systemctl stop $units || true
	fi
	systemctl ${DPKG_ROOT:+"--root=$DPKG_ROOT"} disable $units || true
	rm -f "$DPKG_ROOT/var/lib/sealmq-renew.enabled"
	;;
esac
