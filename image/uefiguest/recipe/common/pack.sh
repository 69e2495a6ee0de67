#!/bin/sh
# Makes a disk that boots by UEFI of the guest's finished tree.
#
#   pack.sh ROOT IMAGE
#
# It runs as the guest's root, in a directory with the files of common/ and of
# one layout. That layout's layout.sh puts the steps below together.
set -eu
root=$1 image=$2
umask 022
PATH=$PATH:/sbin:/usr/sbin
export MTOOLS_SKIP_CHECK=1

# Nothing remounts the root file system in this guest, hence rw.
arguments="rw console=tty0 console=ttyS0 quiet"
version=$(ls "$root/lib/modules")
kernel=vmlinuz-$version initrd=initrd.img-$version
esp_id=D0E7-0001 boot_uuid=d0e70002-0000-4000-8000-000000000002 root_uuid=d0e70003-0000-4000-8000-000000000003

configure() {
	cp -r overlay/. "$root/"
	units=$root/etc/systemd/system
	rm "$units/getty@tty1.service" # masked in the usual guest, which has no screen
	for unit in blk-availability.service dm-event.socket lvm2-lvmpolld.socket lvm2-monitor.service systemd-hwdb-update.service; do
		ln -sf /dev/null "$units/$unit"
	done

	mkdir loaders esp
	mv "$root"/usr/lib/grub/x86_64-efi/monolithic/*.efi "$root"/usr/lib/systemd/boot/efi/* loaders/
	mv "$root/usr/lib/grub" grub-modules
	# Tests copy the disk, and none misses these 90 MB: what GRUB's installer would read, the part of Perl that is not
	# essential, and the list of the world's hardware.
	(cd "$root/usr" && rm -rf share/grub share/perl lib/x86_64-linux-gnu/perl lib/udev/hwdb.d lib/udev/hwdb.bin)
}

# make_initrd has Debian's initramfs-tools make it, with the layout's hooks in
# place of those that would bring udev and the drivers of every kind of RAID.
make_initrd() {
	for hook in udev dmsetup lvm2; do
		chmod -x "$root/usr/share/initramfs-tools/hooks/$hook"
	done
	: >"$root/dev/null" # a plain file will do, and needs no rights
	chroot "$root" mkinitramfs -o "/boot/$initrd" "$version"
	rm "$root/dev/null"
}

# grub_menu ARGUMENTS prints GRUB's configuration for a kernel at the top of GRUB's root.
grub_menu() {
	sed -e "s|@KERNEL@|/$kernel $1|" -e "s|@INITRD@|/$initrd|" grub.cfg
}

# make_grub ROOT_DEVICE moves /boot into boot.img, and puts GRUB into esp/ as Debian does.
make_grub() {
	mv "$root/boot" boot
	mkdir -p "$root/boot" boot/efi boot/grub esp/EFI/BOOT esp/EFI/debian
	grub_menu "root=$1 $arguments" >boot/grub/grub.cfg
	mke2fs -q -t ext4 -b 4096 -U $boot_uuid -L boot -m 0 -N 256 -J size=4 -E lazy_itable_init=0,lazy_journal_init=0 -d boot boot.img 60m

	cp loaders/grubx64.efi esp/EFI/debian/grubx64.efi
	cp loaders/grubx64.efi esp/EFI/BOOT/BOOTX64.EFI
	cat >esp/EFI/debian/grub.cfg <<-END
		search.fs_uuid $boot_uuid root
		set prefix=(\$root)/grub
		configfile \$prefix/grub.cfg
	END
	make_esp 12 16
}

# make_esp MIB FAT_BITS makes esp.img of esp/.
make_esp() {
	mkfs.fat -C -F "$2" -s 1 -n ESP -i "$(echo $esp_id | tr -d -)" esp.img $(($1 * 1024)) >/dev/null
	mcopy -s -i esp.img esp/* ::/
}

# put FILE TO MIB writes a file into another one at that offset, and keeps its holes.
put() {
	dd if="$1" of="$2" bs=64K seek=$(($3 * 16)) conv=notrunc,sparse status=none
}

# make_disk FILE:TYPE... makes the image of these partitions. TYPE is sfdisk's.
make_disk() {
	: >"$image"
	echo "label: gpt" >table
	at=1
	for part; do
		truncate -s %1M "${part%:*}"
		mib=$(($(stat -c %s "${part%:*}") >> 20))
		echo "start=${at}MiB, size=${mib}MiB, type=${part#*:}" >>table
		put "${part%:*}" "$image" $at
		at=$((at + mib))
	done
	truncate -s $((at + 1))M "$image" # for the second copy of the table
	sfdisk --quiet --no-reread --no-tell-kernel "$image" <table
}

# make_cd ARGUMENTS makes the image a CD of cd/, which has the kernel and the initrd at its top.
make_cd() {
	mkdir -p cd/.disk cd/boot/grub esp/EFI/BOOT
	echo "Duet's live CD" >cd/.disk/info # by which Debian's GRUB for CDs finds its root
	grub_menu "$1 ${arguments#rw }" >cd/boot/grub/grub.cfg
	cp loaders/gcdx64.efi esp/EFI/BOOT/BOOTX64.EFI
	make_esp 5 16
	mv esp.img cd/boot/grub/efi.img
	cp -r esp/EFI cd/
	xorriso -as mkisofs -quiet -r -V DUET_LIVE -e boot/grub/efi.img -no-emul-boot cd >"$image"
}

configure
. ./layout.sh
