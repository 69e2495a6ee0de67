# A CD that starts by El Torito, with nothing but GRUB, the kernel, an initrd and hello.txt, which comes from uefiguest.go.
make_initrd
mkdir cd
mv "$root/boot/$kernel" "$root/boot/$initrd" hello.txt cd/
make_cd "root=/dev/sr0"
