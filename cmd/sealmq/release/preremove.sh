#!/bin/sh
# Stops the node, unless this is an upgrade. Keys, data and the user are never removed.
set -e
case "$1" in
remove | 0) # dpkg, rpm
	if [ -z "$DPKG_ROOT" ] && [ -d /run/systemd/system ]; then
		systemctl stop sealmq || true
	fi
	systemctl ${DPKG_ROOT:+"--root=$DPKG_ROOT"} disable sealmq || true
	;;
esac
