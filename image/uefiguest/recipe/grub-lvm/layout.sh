# GRUB, /boot on a partition, and ext4 on a logical volume. lvm.head and lvm.sizes come from lvm.go.
read -r first_mib volume_mib <lvm.sizes
make_initrd
make_grub /dev/mapper/guest-root
mke2fs -q -t ext4 -b 4096 -U $root_uuid -L duet-guest -m 0 -J size=4 -E lazy_itable_init=0,lazy_journal_init=0 -d "$root" root.img "${volume_mib}m"
truncate -s $((first_mib + volume_mib))M pv.img
put lvm.head pv.img 0
put root.img pv.img "$first_mib"
make_disk esp.img:uefi boot.img:linux pv.img:lvm
