# systemd-boot, a unified kernel image, and Btrfs.
make_initrd
mkdir -p esp/EFI/BOOT esp/EFI/systemd esp/EFI/Linux esp/loader
cp loaders/systemd-bootx64.efi esp/EFI/systemd/
cp loaders/systemd-bootx64.efi esp/EFI/BOOT/BOOTX64.EFI
echo "timeout 0" >esp/loader/loader.conf

# The sections follow each other closely: firmware needs memory for the gaps, too.
printf '%s' "root=UUID=$root_uuid $arguments" >cmdline
at=$((0x$(objdump -p loaders/linuxx64.efi.stub | awk '$1 == "ImageBase" { print $2 }') + 0x100000))
set --
for section in ".osrel=$root/usr/lib/os-release" .cmdline=cmdline ".initrd=$root/boot/$initrd" ".linux=$root/boot/$kernel"; do
	set -- "$@" --add-section "$section" --change-section-vma "${section%%=*}=$at"
	at=$(((at + $(stat -c %s "${section#*=}") + 4095) / 4096 * 4096))
done
objcopy "$@" loaders/linuxx64.efi.stub "esp/EFI/Linux/debian-$version.efi"
rm "$root/boot/$kernel" "$root/boot/$initrd"
mkdir "$root/boot/efi"
make_esp 48 32

truncate -s 320M root.img # mkfs.btrfs makes it larger as it sees fit
mkfs.btrfs --quiet --uuid $root_uuid --label duet-guest --metadata single --rootdir "$root" root.img
make_disk esp.img:uefi root.img:linux
