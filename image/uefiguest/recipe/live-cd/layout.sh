# A CD that starts by El Torito, with nothing but GRUB, the kernel, an initrd and hello.txt, which comes from uefiguest.go.
make_initrd
mkdir -p cd/.disk cd/boot/grub esp/EFI/BOOT
echo "Duet's live CD" >cd/.disk/info # by which Debian's GRUB for CDs finds its root
mv "$root/boot/$kernel" "$root/boot/$initrd" hello.txt cd/
grub_menu "root=/dev/sr0 ${arguments#rw }" >cd/boot/grub/grub.cfg
cp loaders/gcdx64.efi esp/EFI/BOOT/BOOTX64.EFI
make_esp 5 16
mv esp.img cd/boot/grub/efi.img
cp -r esp/EFI cd/
xorriso -as mkisofs -quiet -r -V DUET_LIVE -e boot/grub/efi.img -no-emul-boot cd >"$image"
