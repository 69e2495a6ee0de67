# GRUB and ext4. The name and the network are left to cloud-init, and each guest makes its own keys for SSH.
rm "$root/etc/systemd/network/10-eth0.network" "$root"/etc/ssh/ssh_host_*
# Debian's usual boot has these: the directory that sshd needs, logins by others than root, and udev's word on the seed's disk.
(cd "$units" && rm -r systemd-tmpfiles-setup.service systemd-user-sessions.service systemd-udev-trigger.service.d)
ln -s /dev/null "$units/redis-server.service"
make_initrd
make_grub /dev/vda3
mke2fs -q -t ext4 -b 4096 -U $root_uuid -L duet-guest -m 0 -E lazy_itable_init=0,lazy_journal_init=0 -d "$root" root.img 600m
make_disk esp.img:uefi boot.img:linux root.img:linux
