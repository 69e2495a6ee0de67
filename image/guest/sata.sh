# Continues minimal.sh, and replaces its WORK/img. $medium is "disk" or "cd", and $arguments are the
# kernel's.
PATH=$PATH:/usr/sbin:/sbin
grub=$PWD/files/usr/lib/grub
device='/dev/sd?2' kind=ext4 options=rw needs='sd_mod crc32c_generic ext4' then='exec $busybox switch_root /root /sbin/init'
if [ "$medium" = cd ]; then
	device=/dev/sr0 kind=iso9660 options=ro needs='sr_mod isofs' then='exec $busybox sh'
	arguments="$arguments pci=nomsi" # so that the interrupt pin is tried, too
fi

rm -r initrd/usr img
cat >initrd/init <<EOF
#!/bin/busybox sh
set -e
busybox=/bin/busybox
for driver in $(copy_modules initrd ahci $needs | xargs); do \$busybox insmod \$driver; done
\$busybox mount -t devtmpfs dev /dev
until [ -b $device ]; do \$busybox sleep 0.1; done
\$busybox mount -t $kind -o $options $device /root
if \$busybox fstrim /root 2>/dev/null; then trims=yes; else trims=no; fi
for pause in 1 0; do # twice, since a test's failover may lose some of the console's output
	echo "Linux reads \$(echo $device): \$(\$busybox cat /root/boot/greeting), trims: \$trims"
	\$busybox sleep \$pause
done
\$busybox mount -o move /dev /root/dev
$then
EOF
(cd initrd && find . | "$busybox" cpio -o -H newc) >"root/boot/initrd.img-$version"
drivers=$(copy_modules root virtio_pci virtio_blk virtio_net vmw_vsock_virtio_transport button evdev | xargs)
sed -i "2i for driver in $drivers; do /bin/insmod \$driver; done" root/etc/start
copy_modules root virtio_scsi sr_mod >/dev/null
echo hello >root/boot/greeting

# With UEFI, GRUB reads by the firmware's driver. With a BIOS it changes over to its own.
mkdir root/boot/grub
cp "$grub/i386-pc/ahci.mod" root/boot/grub
cat >grub.cfg <<EOF
serial
terminal_output serial
search --file --set=root /boot/greeting
if [ \$grub_platform = pc ]; then
	insmod /boot/grub/ahci.mod
	search --file --set=root /boot/grub/ahci.mod
fi
echo "GRUB reads \$root"
linux /boot/vmlinuz-$version console=ttyS0 quiet $arguments
initrd /boot/initrd.img-$version
boot
EOF
tar -cf config.tar grub.cfg
make_grub() {
	platform=$1
	shift
	grub-mkimage -d "$grub/${platform%-eltorito}" -O "$platform" -m config.tar -p '(memdisk)/' \
		memdisk tar normal serial search test echo linux part_msdos ext2 iso9660 "$@"
}
mkfs.fat -C esp 4096 >/dev/null
make_grub x86_64-efi -o BOOTX64.EFI
mmd -i esp ::EFI ::EFI/BOOT
mcopy -i esp BOOTX64.EFI ::EFI/BOOT

if [ "$medium" = cd ]; then
	mkdir -p disc/dev
	mv root/boot esp disc
	make_grub i386-pc-eltorito -o disc/bios biosdisk ata pci
	xorriso -as mkisofs -quiet -R -o img -b bios -no-emul-boot -boot-load-size 4 -boot-info-table \
		-eltorito-alt-boot -e esp -no-emul-boot disc
	truncate -s %1M img
else
	make_grub i386-pc -o core.img biosdisk ata pci
	cat "$grub/i386-pc/boot.img" core.img >img
	truncate -s 128M img
	printf '%s\n' 1M,4M,ef 5M,,83 | sfdisk -q --wipe never img
	dd if=esp of=img bs=1M seek=1 conv=notrunc status=none
	mke2fs -q -t ext4 -b 4096 -m 0 -E offset=$((5 << 20)),lazy_itable_init=0,lazy_journal_init=0 -d root img 123m
fi
