#!/bin/sh
# Makes the users and the directories, and enables the renewal timer. It neither starts nor restarts the node: hosts
# that are upgraded at the same time would take the cluster down.
set -e
systemd-sysusers ${DPKG_ROOT:+"--root=$DPKG_ROOT"} sealmq.conf
systemd-tmpfiles ${DPKG_ROOT:+"--root=$DPKG_ROOT"} --create sealmq.conf
# The job does nothing on a host without CAs. The timer is enabled only once, so that an operator can disable it.
enabled=$DPKG_ROOT/var/lib/sealmq-renew.enabled
if [ ! -e "$enabled" ] && systemctl ${DPKG_ROOT:+"--root=$DPKG_ROOT"} enable sealmq-renew.timer; then
	: >"$enabled"
fi
if [ -z "$DPKG_ROOT" ] && [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
	if systemctl --quiet is-enabled sealmq-renew.timer; then
		systemctl start sealmq-renew.timer || true
	fi
	if systemctl --quiet is-active sealmq; then
		echo "sealmq: the node is still running the old version. Restart the nodes one at a time."
	fi
	if systemctl --quiet is-active sealmq-sidecar; then
		echo "sealmq: the sidecar is still running the old version. Restart it with: systemctl restart sealmq-sidecar"
	fi
	if systemctl --quiet is-active sealmq-outbox; then
		echo "sealmq: the relay is still running the old version. Restart it with: systemctl restart sealmq-outbox"
	fi
	if systemctl --quiet is-active sealmq-web; then
		echo "sealmq: sealmq-web is still running the old version. Restarting it signs everybody out."
	fi
fi
