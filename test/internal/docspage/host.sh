#!/bin/sh
# Boots this machine's systemd in the directory $1, with the host name $2. The caller has created
# the namespaces. The host sees this machine's /usr, and nothing else of it but the programs that
# the further arguments name. /hosts has the directories of the other hosts.
set -eu
cd "$1"
hostname "$2"
shift 2
mount --make-rprivate /
if [ ! -d root/etc ]; then
	mkdir -p upper work root
	cd root
	mkdir -p dev etc/ssl etc/systemd/system/sysinit.target.wants hosts mnt proc root run sys tmp usr var/backups var/lib var/log var/tmp
	chmod 1777 tmp var/tmp
	for dir in bin lib lib64 sbin; do
		ln -s "usr/$dir" "$dir"
	done
	cp -a /etc/alternatives /etc/ld.so.cache /etc/login.defs /etc/os-release /etc/pam.d /etc/security etc
	cp -L /etc/ssl/openssl.cnf etc/ssl
	echo 'root:x:0:0::/root:/bin/bash' >etc/passwd
	echo 'root:x:0:' >etc/group
	echo "127.0.0.1 localhost $(hostname)" >etc/hosts
	tr -d - </proc/sys/kernel/random/uuid >etc/machine-id
	ln -s /lib/systemd/system/systemd-journald.service etc/systemd/system/sysinit.target.wants
	cd ..
fi
mount --bind root root
mount -t overlay -o "lowerdir=/usr,upperdir=$PWD/upper,workdir=$PWD/work" overlay root/usr
mount --bind .. root/hosts
cd root
# The distribution's own units would change the kernel, which the host shares with this machine.
rm -rf usr/lib/systemd/system/*.wants usr/lib/systemd/system-generators
for program; do
	path=usr/bin/${program%%=*}
	rm -f "$path" # a link could lead out of the host
	touch "$path"
	mount --bind -o ro "${program#*=}" "$path"
done
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
for device in null zero full random urandom tty; do
	cp -a "/dev/$device" dev
done
ip link set lo up
mkdir old
pivot_root . old
umount -l /old
rmdir /old
mkdir /dev/pts
mount -t devpts -o newinstance,ptmxmode=0666 devpts /dev/pts
ln -s pts/ptmx /dev/ptmx
exec env -i container=keelson-test /lib/systemd/systemd --system --unit=multi-user.target
