#!/busybox sh
# The first process of TestOnStockKernel's computer. /settings has $modules, $cache and $only.
set -e
. /settings
if [ "$1" != switched ]; then # native hosts call pivot_root, which an initramfs refuses
	for module in $modules; do /busybox insmod "/$module"; done
	/busybox mkdir /new
	/busybox mount -t tmpfs -o mode=755 root /new
	/busybox cp /busybox /init /settings /new
	exec /busybox switch_root /new /init switched
fi
/busybox mkdir -p /bin /dev /etc /lib /lib64 /proc /sys /tmp /shared "$cache"
/busybox --install -s /bin
export PATH=/bin DUET_CACHE="$cache"
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mount -t 9p -o trans=virtio,cache=loose,ro cache "$cache"
mount -t 9p -o trans=virtio shared /shared
cp /shared/qemu-system-x86_64 /bin
cp -r /shared/built /built
echo user:x:1000:1000::/tmp:/bin/sh >/etc/passwd
printf 'user:x:1000:\nkvm:x:100:user\n' >/etc/group
chown -R user /built /tmp
chmod 666 /dev/net/tun

# A disk and a network that the user could use.
chmod 666 /dev/vda
echo 1 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6
ip link set lo up
ip link set eth0 up
ip address add 192.0.2.2/24 dev eth0
ip route add default via 192.0.2.1
usage() { cat /sys/block/vda/stat /proc/net/dev; }
usage >/shared/before

check() { su user -c "cd /tmp && /built/kvmcheck -built /built -for 1s -only '$only'" || echo "status $?"; }
uname -a
mv /dev/kvm /dev/hidden
check >/shared/absent 2>&1
mv /dev/hidden /dev/kvm
check >/shared/forbidden 2>&1
chgrp kvm /dev/kvm
chmod 660 /dev/kvm
check 2>&1 | tee /shared/output

usage >/shared/after
cp -r /tmp /shared/left
poweroff -f
