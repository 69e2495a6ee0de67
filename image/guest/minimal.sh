#!/bin/sh
# Makes the minimal guest's disk, WORK/img. It needs no root.
#
#   minimal.sh FILES WORK
#
# FILES has Debian's unpacked packages, and WORK has duet-agent and redis.conf.
set -eu
umask 022
cd "$2"
ln -s "$1" files
busybox=$PWD/files/bin/busybox
version=$(ls files/lib/modules)
modules=lib/modules/$version

"$busybox" depmod -n -b files "$version" | grep '^kernel/.*:' >modules.dep

# copy_modules TREE NAME... copies modules with those that they need, and prints their paths in the
# order of loading.
copy_modules() {
	tree=$1
	shift
	for name; do
		grep "/$name\.ko:" modules.dep | tr -d : | tr ' ' '\n' | tac
	done | awk 'NF && !seen[$0]++' | while read -r file; do
		install -D -m 644 "files/$modules/$file" "$tree/usr/$modules/$file"
		echo "/usr/$modules/$file"
	done
}

mkdir -p initrd/bin initrd/dev initrd/proc initrd/root
cp "$busybox" initrd/bin
drivers=$(copy_modules initrd virtio_pci virtio_blk virtio_net vmw_vsock_virtio_transport button evdev | xargs)
cat >initrd/init <<EOF
#!/bin/busybox sh
set -e
busybox=/bin/busybox
for driver in $drivers; do \$busybox insmod \$driver; done
\$busybox mount -t devtmpfs dev /dev
\$busybox mount -t ext4 /dev/vda /root
\$busybox mount -o move /dev /root/dev
exec \$busybox switch_root /root /sbin/init
EOF
chmod +x initrd/init

for dir in boot dev proc sys run tmp root etc/acpi/PWRF usr/bin usr/lib var/lib/redis var/log var/run; do
	mkdir -p "root/$dir"
done
for dir in bin sbin; do ln -s usr/bin "root/$dir"; done
for dir in lib lib64; do ln -s usr/lib "root/$dir"; done
cp "files/boot/vmlinuz-$version" "files/boot/config-$version" root/boot
(cd initrd && find . | "$busybox" cpio -o -H newc) >"root/boot/initrd.img-$version"

# image/lio runs Linux's iSCSI target on this disk's kernel.
copy_modules root virtio_pci virtio_blk virtio_net loop target_core_file target_core_iblock iscsi_target_mod >/dev/null
cp modules.dep "files/$modules/modules.builtin" "root/usr/$modules"

cp "$busybox" files/usr/bin/redis-server duet-agent root/usr/bin
for applet in $("$busybox" --list | grep -vx busybox); do ln -s busybox "root/usr/bin/$applet"; done
lib=lib/x86_64-linux-gnu
"files/$lib/ld-linux-x86-64.so.2" --library-path "files/$lib:files/usr/$lib" --list files/usr/bin/redis-server |
	grep -o 'files/[^ ]*' | xargs cp -t root/usr/lib

cd root/etc
cp ../../redis.conf .
: >fstab
echo 'root:x:0:' >group
# The password is "duet". An emulated guest takes minutes to check a stronger hash.
echo 'root:$1$duet$Yqc533OGsnWBYk60W9isn/:0:0::/root:/bin/sh' >passwd
printf '%s\n' "PS1='\\u@\\h:\\w# '" >profile
cat >inittab <<'EOF'
::sysinit:/etc/start
::respawn:/bin/udhcpc -f -i eth0 -t 0 -s /etc/lease
::respawn:/bin/redis-server /etc/redis.conf --dir /var/lib/redis --logfile /var/log/redis.log
# Under emulation, the signals by which Go preempts would take most of the agent's time.
::respawn:/bin/env GODEBUG=asyncpreemptoff=1 /bin/duet-agent
::respawn:/bin/acpid -f
ttyS0::respawn:/bin/env LOGIN_TIMEOUT=3600 /bin/getty -L 0 ttyS0 vt220
::shutdown:/etc/stop
EOF
cat >start <<'EOF'
#!/bin/sh
/bin/mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t tmpfs run /run
echo guest >/proc/sys/kernel/hostname
ip link set lo up
ip link set eth0 up
EOF
cat >lease <<'EOF'
#!/bin/sh
[ "$1" = bound ] || exit 0
ifconfig eth0 "$ip" netmask "$subnet"
[ -z "$router" ] || route add default gw "${router%% *}"
EOF
cat >stop <<'EOF'
#!/bin/sh
cd /
killall redis-server acpid
until mount -o remount,ro /; do sleep 0.2; done 2>/dev/null
EOF
printf '#!/bin/sh\npoweroff\n' >acpi/PWRF/00000080
chmod +x start lease stop acpi/PWRF/*
cd ../..

mke2fs -q -t ext4 -b 4096 -L duet-guest -m 0 -E lazy_itable_init=0,lazy_journal_init=0 -d root img 256m
