package moving

import (
	"strings"
	"testing"
)

func TestSATAInPlaceOfVirtio(t *testing.T) {
	const dir = "usr/lib/modules/5.14/"
	bare := tree{"usr/lib/dracut/x": "", dir + "modules.builtin": builtin, dir + "kernel/vmw_pvscsi.ko.xz": ""}
	modules := bare.with(tree{dir + "kernel/ahci.ko.xz": "", dir + "kernel/sd_mod.ko.xz": ""})
	files := modern.with(tree{"/etc/fstab": "/dev/sda2 /var xfs defaults 0 0\n"})
	const offered, rebuilt = "duet vm set db disk_bus=sata", `--add-drivers "virtio_pci virtio_blk"`
	for name, c := range map[string]struct {
		ramdisk, files tree
		m              Machine
		want, not      string
	}{
		"modules":       {modules, files, Machine{}, offered, "fstab"},
		"built in":      {bare.with(tree{dir + "modules.builtin": "kernel/ahci.ko\nkernel/sd_mod.ko\n"}), files, Machine{}, offered, "fstab"},
		"configured":    {bare, files.with(tree{"/boot/config-5.14": "CONFIG_SATA_AHCI=y\nCONFIG_BLK_DEV_SD=y\n"}), Machine{}, offered, "fstab"},
		"no disk class": {bare.with(tree{dir + "kernel/ahci.ko": ""}), files, Machine{}, rebuilt, offered},
		"virtio wished": {modules, files, Machine{OnlyVirtio: true}, "the VM has /dev/vda", offered},
		"on SATA":       {modules, files, Machine{SATA: true}, "", "no-start"},
		"on SATA, bare": {bare, files, Machine{SATA: true}, `--add-drivers "ahci sd_mod"`, "virtio_blk"},
		"was on NVMe":   {modules, modern.with(tree{"/etc/fstab": "/dev/nvme0n1p2 /var xfs defaults 0 0\n"}), Machine{SATA: true}, "|/dev/sda2", "vda"},
	} {
		c.m.Name, c.m.Disks = "db", 1
		got := told(Find(Guest{Files: c.files, Initrd: ramdiskOf(t, c.ramdisk), Args: "root=UUID=1"}, c.m))
		if !strings.Contains(got, c.want) || strings.Contains(got, c.not) {
			t.Errorf("%s:\n%s", name, got)
		}
	}
}

func TestRootOnSATA(t *testing.T) {
	for cmdline, wrong := range map[string]bool{"": false, "root=/dev/sda1": false, "root=/dev/vda1": true} {
		got := told(Find(Guest{Args: "root=/dev/vda1 " + cmdline}, Machine{SATA: true, Cmdline: cmdline}))
		if strings.Contains(got, string(RootName)) != wrong {
			t.Errorf("%q:\n%s", cmdline, got)
		}
	}
}
