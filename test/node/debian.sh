#!/bin/bash
# debian.sh DIR creates a Debian root file system with a kernel, systemd, sshd and containerd.
set -eu
unset TMPDIR
mmdebstrap --mode=root --variant=essential --dpkgopt=force-unsafe-io \
	--dpkgopt='path-exclude=/usr/share/locale/*' \
	--include=systemd,systemd-sysv,udev,dbus,kmod,linux-image-cloud-amd64,tiny-initramfs,openssh-server,mount,passwd,procps \
	--include=containerd,runc,containernetworking-plugins,iptables,conntrack,iproute2,e2fsprogs \
	trixie "$1"
