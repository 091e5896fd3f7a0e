#!/bin/sh
# Boots a machine with systemd: boot.sh NAME DIR. It must be the first process of new PID, mount, network, UTS, IPC and cgroup namespaces.
# The machine sees the host's files, and keeps its changes in memory, on the empty directory DIR.
set -eu
test $$ = 1
mount --make-rprivate /
mount -t tmpfs none "$2"
cd "$2"
mkdir changes work root
mount -t overlay -o lowerdir=/,upperdir=changes,workdir=work none root
cd root

# systemd must not change the settings or the devices of the host's kernel.
mount -t proc none proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro none sys
mount -t cgroup2 none sys/fs/cgroup
for dir in dev run etc/systemd usr/local; do mount -t tmpfs -o mode=755 none $dir; done
mount -t tmpfs none tmp
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
mkdir -p dev/pts etc/systemd/system usr/local/bin run/units
mount -t devpts -o newinstance none dev/pts
ln -s pts/ptmx dev/ptmx
mkdir run/proc
mount -t proc none run/proc # the kernel lets a user namespace mount /proc only if one is fully visible
rm -f etc/machine-id etc/hostname
echo "$1" >etc/hostname

# Of the host's services, it has only the journal.
unit() {
	name=$1
	shift
	printf '%s\n' '[Unit]' DefaultDependencies=no "$@" >"run/units/$name"
}
for target in sysinit basic network-online; do unit $target.target; done
unit multi-user.target Requires=systemd-journald.service After=systemd-journald.service
unit systemd-journald.socket '[Socket]' PassCredentials=yes \
	ListenStream=/run/systemd/journal/stdout ListenDatagram=/run/systemd/journal/socket
unit systemd-journald.service Requires=systemd-journald.socket After=systemd-journald.socket \
	'[Service]' Type=notify ExecStart=/lib/systemd/systemd-journald StandardOutput=null FileDescriptorStoreMax=64

pivot_root . mnt
umount --lazy /mnt
exec setpriv --bounding-set -sys_module,-sys_rawio,-sys_time,-syslog,-audit_control env -i container=other \
	SYSTEMD_UNIT_PATH=/etc/systemd/system:/run/units SYSTEMD_GENERATOR_PATH=/none /lib/systemd/systemd --system --unit=multi-user.target
