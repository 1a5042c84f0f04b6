#!/bin/sh
# Usage: guest.sh SUITE DIR
# Writes the kernel and the disk of a minimal Debian with systemd into DIR. The kernel needs no module to boot from NVMe.
set -eu
root=$2/root
rm -rf "$root"
mkdir -p "$2"
mmdebstrap --variant=apt --dpkgopt=force-unsafe-io \
	--include=systemd-sysv,linux-image-cloud-amd64,tiny-initramfs,iproute2,openssl \
	--include=postgresql,softhsm2,opensc,curl,jq "$1" "$root"
cp "$root"/boot/vmlinuz-* "$2/kernel"
: >"$root/etc/resolv.conf"
echo guest >"$root/etc/hostname"
echo 127.0.0.1 localhost guest >"$root/etc/hosts"
systemctl --root="$root" mask getty.target timers.target ldconfig.service
systemctl --root="$root" disable postgresql
mke2fs -q -F -t ext4 -d "$root" "$2/disk.new" 16G
rm -rf "$root"
mv "$2/disk.new" "$2/disk"
