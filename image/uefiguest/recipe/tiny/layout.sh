# One partition with the kernel, an initrd whose program is ./init, and a file with its checksum.
cp init "$root/tiny-init"
make_initrd
mkdir -p tree/boot tree/etc tree/usr # by the last two the host knows a root file system
mv "$root/boot/$kernel" "$root/boot/$initrd" tree/boot/
cp "$root/usr/lib/os-release" tree/etc/
tail -c 1M "tree/boot/$kernel" >tree/data
(cd tree && sha256sum data >data.sha256)
mke2fs -q -t ext4 -b 4096 -U $root_uuid -m 0 -N 64 -O ^has_journal -E lazy_itable_init=0 -d tree root.img 22m
make_disk root.img:linux
