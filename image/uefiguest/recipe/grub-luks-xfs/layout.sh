# GRUB, /boot on a partition, and XFS inside LUKS. The file passphrase comes from uefiguest.go.
make_initrd
make_grub /dev/mapper/root_crypt

# describe prints the tree as a prototype file of mkfs.xfs(8), which has no other way to fill a file system. That format
# has no place for a blank in a name, or for the sticky bit.
describe() {
	printf 'none\n0 0\nd--755 0 0\n'
	find "$root" -mindepth 1 ! -name '* *' -printf '%d %y %04m %U %G %f %p %l\n' | awk '
		{
			for (; depth >= $1; depth--) print "$"
			special = substr($3, 1, 1)
			mode = ($2 == "f" ? "-" : $2) (special >= 4 ? "u" : "-") (special % 4 >= 2 ? "g" : "-") substr($3, 2)
			print $6, mode, $4, $5, ($2 == "f" ? $7 : $8)
			if ($2 == "d") depth = $1
		}
		END { for (; depth >= 0; depth--) print "$" }'
}
ln -s "$root" tree # a short name without blanks
(root=tree/ && describe) >prototype
truncate -s 368M root.img
# With four allocation groups, mkfs.xfs fills one of them and gives up.
mkfs.xfs -q -d agcount=2 -L duet-guest -m uuid=$root_uuid -p prototype root.img
find "$root" -type d -perm -1000 -printf 'path /%P\nwrite core.mode 04%m\n' | xfs_db -x root.img >/dev/null

# The key is derived in a millisecond here, which two levels of emulation make seconds.
qemu-img convert --object secret,id=key,file=passphrase -O luks -o key-secret=key,iter-time=1 -f raw root.img luks.img
make_disk esp.img:uefi boot.img:linux luks.img:CA7D7CCB-63ED-4C53-861C-1742536059CC
