# make.sh FILES makes the disks of TestGuestsOfOldSystems here, from extracted i386 packages. Each
# boot loader prints "boot:" on the serial console, and waits for a line.
here=$(dirname "$0") files=$1
PATH=$PATH:/usr/sbin:/sbin

# grub_disk NAME COMMANDS makes NAME.img of the folder NAME, with GRUB in its MBR.
grub_disk() {
	printf '%s\n' serial 'terminal_input serial' 'terminal_output serial console' \
		'echo boot:' read 'set root=hd0,msdos1' "$2" boot >"$1.cfg"
	grub-mkimage -O i386-pc -p /boot/grub -c "$1.cfg" -o core.img \
		biosdisk part_msdos ext2 serial terminal echo read linux16 multiboot gzio boot
	cat /usr/lib/grub/i386-pc/boot.img core.img >"$1.img"
	truncate -s 32M "$1.img"
	echo 'start=2048, bootable' | sfdisk -q "$1.img"
	mke2fs -q -t ext4 -b 4096 -O ^has_journal -E offset=1048576 -d "$1" "$1.img" 31m
}

# Debian's kernel for 32 bits. Its init answers as that of uefiguest.Tiny does.
mkdir -p debian initrd/bin initrd/modules
cp "$files"/boot/vmlinuz-* debian/vmlinuz
cp "$(find "$files" -name busybox -type f -size +100k)" initrd/bin/
for module in virtio_ring virtio virtio_pci_legacy_dev virtio_pci_modern_dev virtio_pci virtio_blk \
	crc16 crc32c_generic mbcache jbd2 ext4; do
	cp "$(find "$files" -name $module.ko)" initrd/modules/
	echo $module >>initrd/modules/order
done
cp "$here/init" initrd/
(cd initrd && find . | cpio --quiet -o -H newc -R 0:0) >debian/initrd
tail -c 1M debian/vmlinuz >debian/data
(cd debian && sha256sum data >data.sha256)
grub_disk debian 'linux16 /vmlinuz console=tty0 console=ttyS0 quiet
initrd16 /initrd'

# Its second disk has sectors of 4096 bytes, and a partition from the 256th on.
truncate -s 4M 4k.img
echo 'start=256, size=256' | sfdisk -q 4k.img
echo 'behind 256 large sectors' | dd of=4k.img bs=1M seek=1 conv=notrunc status=none

# GNU Mach. Debian has the Hurd's servers only in its ports, so ticker.s is its first task.
mkdir mach
cp "$files"/boot/gnumach-*.gz mach/gnumach.gz
as --32 -o ticker.o "$here/ticker.s"
ld -m elf_i386 -N --no-warn-rwx-segments -o mach/ticker ticker.o
grub_disk mach "multiboot /gnumach.gz console=com0
module /ticker ticker '\$(task-create)' '\$(task-resume)'"

# memtest86+ on a CD with isolinux.
mkdir cd
cp /usr/lib/ISOLINUX/isolinux.bin /usr/lib/syslinux/modules/bios/ldlinux.c32 cd/
cp "$files"/boot/memtest86+ia32.bin cd/memtest
printf '%s\n' 'SERIAL 0' 'PROMPT 1' 'DEFAULT memtest' \
	'LABEL memtest' 'LINUX memtest' 'APPEND console=ttyS0 nobench nopause nosm' >cd/isolinux.cfg
xorriso -as mkisofs -quiet -o memtest.iso -b isolinux.bin -no-emul-boot -boot-load-size 4 -boot-info-table cd
