# A CD that starts by El Torito, with the guest as a live system. Its first program is overlay/usr/local/sbin/install-system.
mv grub-modules "$root/usr/lib/grub"
sed -e "s|@KERNEL@|/boot/$kernel root=UUID=@UUID@ $arguments|" -e "s|@INITRD@|/boot/$initrd|" grub.cfg >"$root/usr/lib/grub/menu"
make_initrd

# An emulated guest on an emulated host copies all that stays: so only the modules that it loads, and nothing to install packages with.
for module in $(sed '/^#/d' "$root"/usr/share/initramfs-tools/modules.d/* "$root/etc/initramfs-tools/modules") vfat nls_cp437 nls_ascii efivarfs autofs4; do
	chroot "$root" modprobe --set-version "$version" --show-depends "$module"
done | awk -v root="$root" '$1 == "insmod" { print root $2 }' >needed
find "$root/lib/modules/" -name '*.ko*' | grep -vxFf needed | xargs rm
find "$root/lib/modules/" -type d -empty -delete
chroot "$root" depmod "$version"
(cd "$root/usr" && rm -rf bin/apt* bin/perl* lib/apt lib/x86_64-linux-gnu/libapt* lib/x86_64-linux-gnu/gconv lib/x86_64-linux-gnu/perl-base \
	sbin/lvm share/bash-completion share/zoneinfo share/zsh ../var/lib/dpkg/info)

mkdir -p cd/live "$root/target"
mksquashfs "$root" cd/live/filesystem.squashfs -comp lz4 -quiet -no-progress
cp "$root/boot/$kernel" "$root/boot/$initrd" cd/
make_cd "boot=cd init=/usr/local/sbin/install-system"
