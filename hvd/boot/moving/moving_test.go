package moving

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// tree are files by their paths.
type tree map[string]string

// ReadFile implements Files.
func (t tree) ReadFile(name string, limit int64) ([]byte, error) {
	text, ok := t[name]
	if !ok || int64(len(text)) > limit {
		return nil, errors.New("no such file")
	}
	return []byte(text), nil
}

// Names implements Files.
func (t tree) Names(dir string) []string {
	all := map[string]bool{}
	for name := range t {
		if rest, ok := strings.CutPrefix(name, path.Clean(dir)+"/"); ok {
			first, _, _ := strings.Cut(rest, "/")
			all[first] = true
		}
	}
	var list []string
	for name := range maps.Keys(all) {
		list = append(list, name)
	}
	return list
}

// with is a tree with more files, or others.
func (t tree) with(more tree) tree {
	all := maps.Clone(t)
	maps.Copy(all, more)
	return all
}

// ramdiskOf makes an initrd of files.
func ramdiskOf(t testing.TB, files tree) []byte {
	t.Helper()
	var b []byte
	add := func(name, content string) {
		b = fmt.Appendf(b, "070701%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%s\x00",
			1, 0o100644, 0, 0, 1, 0, len(content), 0, 0, 0, 0, len(name)+1, 0, name)
		b = append(b, make([]byte, -len(b)&3)...)
		b = append(b, content...)
		b = append(b, make([]byte, -len(b)&3)...)
	}
	for _, name := range slices.Sorted(maps.Keys(files)) { // so that half an initrd has the same files each time
		add(name, files[name])
	}
	add("TRAILER!!!", "")
	var z bytes.Buffer
	w := gzip.NewWriter(&z)
	if _, err := w.Write(b); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return z.Bytes()
}

// modern is what systems with systemd have in common. Their card is called by its place.
var modern = tree{
	"/usr/lib/systemd/systemd": "program",
	"/usr/lib/systemd/network/99-default.link": "[Match]\nOriginalName=*\n\n[Link]\nNamePolicy=keep kernel database onboard slot path\n" +
		"AlternativeNamesPolicy=database onboard slot path\nMACAddressPolicy=persistent\n",
}

const (
	builtin = "kernel/drivers/virtio/virtio.ko\nkernel/fs/ext4/ext4.ko\n"
	newMAC  = "02:12:34:56:78:9a"
	oldMAC  = "00:50:56:8b:01:02"
)

var (
	debianRamdisk = tree{
		"conf/initramfs.conf": "MODULES=most\n", "usr/lib/modules/6.1.0-9-amd64/modules.builtin": builtin,
		"usr/lib/modules/6.1.0-9-amd64/kernel/drivers/block/virtio_blk.ko":  "",
		"usr/lib/modules/6.1.0-9-amd64/kernel/drivers/virtio/virtio_pci.ko": "",
		"usr/lib/modules/6.1.0-9-amd64/kernel/drivers/net/virtio_net.ko":    "",
	}
	// dracut takes the drivers of the present hardware only, unless told otherwise.
	redHatRamdisk = tree{
		"usr/lib/dracut/hooks/cmdline/10-x.sh": "", "usr/lib/modules/5.14.0-70.el9.x86_64/modules.builtin": "kernel/drivers/virtio/virtio_pci.ko\n",
		"usr/lib/modules/5.14.0-70.el9.x86_64/kernel/drivers/block/virtio_blk.ko.xz": "",
	}
)

// look returns what is found in a guest, with the VM's usual definition.
func look(t testing.TB, files, ramdisk tree, args string) []Finding {
	g := Guest{Kernel: "/boot/vmlinuz-1", Initrd: ramdiskOf(t, ramdisk), Args: "root=UUID=1 rw console=ttyS0 " + args}
	if files != nil {
		g.Files = files
	}
	return Find(g, Machine{MAC: newMAC, Cmdline: args, Disks: 1})
}

// told are the codes of findings, their texts and their cures, without what a test doesn't look at.
func told(all []Finding) string {
	var b strings.Builder
	for _, f := range all {
		fmt.Fprintf(&b, "%s %s: %s\n\t%s\n", f.Effect, f.Reason, f.Text, f.Cure)
	}
	return b.String()
}

func TestSoundGuestsGiveNoFindings(t *testing.T) {
	debian := modern.with(tree{
		"/etc/os-release": "ID=debian\nVERSION_ID=\"12\"\n",
		"/etc/fstab": "# /etc/fstab: static file system information.\n#\n# / was on /dev/sda1 during installation\nUUID=1 / ext4 errors=remount-ro 0 1\n" +
			"/dev/sr0 /media/cdrom0 udf,iso9660 user,noauto 0 0\n/dev/sdb1 /backup ext4 nofail 0 0\n/dev/mapper/vg-data /data ext4 defaults 0 2\n",
	})
	for _, c := range []struct {
		name  string
		files tree
	}{
		{"no network settings", debian},
		{"the card's name", debian.with(tree{"/etc/network/interfaces": "auto lo enp0s2\niface lo inet loopback\niface enp0s2 inet dhcp\n"})},
		{"any card, by netplan", debian.with(tree{"/etc/netplan/01-all.yaml": "network:\n  version: 2\n  ethernets:\n    all:\n      match: {name: \"en*\"}\n      dhcp4: true\n"})},
		{"any card, by systemd", debian.with(tree{"/etc/systemd/network/20-wired.network": "[Match]\nName=en* eth*\n\n[Network]\nDHCP=yes\n"})},
		{"any card, by NetworkManager", debian.with(tree{"/etc/NetworkManager/system-connections/Wired.nmconnection": "[connection]\nid=Wired\ntype=ethernet\n"})},
		{"NetworkManager asks DHCP for each card", debian.with(tree{
			"/usr/sbin/NetworkManager": "", "/etc/NetworkManager/system-connections/a": "[connection]\ntype=ethernet\ninterface-name=ens192\n[ipv4]\nmethod=auto\n",
			"/etc/sysconfig/network-scripts/ifcfg-ens224": "DEVICE=ens224\nBOOTPROTO=dhcp\n",
		})},
		{"a bridge alone", debian.with(tree{"/etc/systemd/network/br0.network": "[Match]\nName=br0\n[Network]\nDHCP=yes\n"})},
		{"names switched off", debian.with(tree{"/etc/network/interfaces": "iface eth0 inet dhcp", "/etc/systemd/network/99-default.link": ""})},
		{"a link file keeps the kernel's name for virtio", debian.with(tree{
			"/etc/network/interfaces": "iface eth0 inet dhcp", "/etc/systemd/network/50-virtio-kernel-names.link": "[Match]\nDriver=virtio_net\n[Link]\nNamePolicy=onboard kernel\n",
		})},
		{"SUSE calls it eth0", modern.with(tree{
			"/etc/os-release":                           "ID=\"sles\"\nID_LIKE=\"suse\"\nVERSION_ID=\"15.5\"\n",
			"/etc/sysconfig/network/ifcfg-eth0":         "IPADDR='192.0.2.10/24'\nBOOTPROTO='static'\nSTARTMODE='auto'\n",
			"/etc/udev/rules.d/70-persistent-net.rules": "SUBSYSTEM==\"net\", ACTION==\"add\", DRIVERS==\"?*\", ATTR{address}==\"" + oldMAC + "\", ATTR{dev_id}==\"0x0\", ATTR{type}==\"1\", KERNEL==\"eth*\", NAME=\"eth0\"\n",
		})},
	} {
		if all := look(t, c.files, debianRamdisk, ""); len(all) > 0 {
			t.Errorf("%s:\n%s", c.name, told(all))
		}
	}
	if all := Find(Guest{Files: tree{}}, Machine{}); len(all) > 0 {
		t.Errorf("an empty disk:\n%s", told(all))
	}
}

// TestDrivers looks for the drivers of the disk in initrds as each program makes them.
func TestDrivers(t *testing.T) {
	const dir = "lib/modules/6.1/"
	none := tree{dir + "modules.builtin": builtin, dir + "kernel/drivers/ata/ahci.ko.zst": ""}
	cure := func(all []Finding) string {
		if len(all) != 1 || all[0].Reason != DiskDriver || all[0].Effect != NoStart {
			return told(all)
		}
		_, command, _ := strings.Cut(all[0].Cure, "again: ")
		return command
	}
	for _, c := range []struct {
		name  string
		more  tree
		files tree
		want  string
	}{
		{"dracut", tree{"usr/lib/dracut/x": ""}, tree{}, `dracut -f --add-drivers "virtio_pci virtio_blk" --kver 6.1`},
		{"initramfs-tools", tree{"conf/initramfs.conf": ""}, tree{}, `printf '%s\n' virtio_pci virtio_blk >> /etc/initramfs-tools/modules && update-initramfs -u -k 6.1`},
		{"mkinitcpio", tree{"init_functions": ""}, tree{}, "sed -i 's/^MODULES=(/&virtio_pci virtio_blk /' /etc/mkinitcpio.conf && mkinitcpio -P"},
		{"the program is known by the disk", nil, tree{"/usr/sbin/update-initramfs": ""}, `printf '%s\n' virtio_pci virtio_blk >> /etc/initramfs-tools/modules && update-initramfs -u -k 6.1`},
		{"one is there", tree{"usr/lib/dracut/x": "", dir + "kernel/drivers/virtio/virtio_pci.ko.gz": ""}, tree{}, `dracut -f --add-drivers "virtio_pci virtio_blk" --kver 6.1`},
		{"both are there", tree{dir + "kernel/a/virtio_pci.ko": "", dir + "kernel/b/virtio-blk.ko.xz": ""}, tree{}, ""},
		{"both are in the kernel, by its configuration", nil, tree{"/boot/config-6.1": "CONFIG_VIRTIO_BLK=y\nCONFIG_VIRTIO_PCI=y\n"}, ""},
		{"both are in the kernel, by the disk", nil, tree{"/lib/modules/6.1/modules.builtin": "kernel/a/virtio_blk.ko\nkernel/b/virtio_pci.ko\n"}, ""},
		{"nobody knows what is in the kernel", tree{dir + "modules.builtin": ""}, tree{}, ""},
	} {
		if got := cure(look(t, c.files, none.with(c.more), "")); got != c.want {
			t.Errorf("%s: %s", c.name, got)
		}
	}
	all := look(t, tree{"/lib/modules/6.1/modules.dep": "kernel/drivers/net/e1000.ko:\n"}, none.with(tree{dir + "kernel/a/virtio_pci.ko": "", dir + "kernel/b/virtio_blk.ko": ""}), "")
	if len(all) != 1 || all[0].Reason != NetworkDriver {
		t.Errorf("without virtio_net:\n%s", told(all))
	}
}

func TestDamagedInitrd(t *testing.T) {
	whole := ramdiskOf(t, debianRamdisk)
	all := Find(Guest{Files: tree{"/usr/sbin/update-initramfs": ""}, Kernel: "/boot/vmlinuz-6.1", Version: "6.1", Initrd: whole[:len(whole)/2]}, Machine{MAC: newMAC})
	if len(all) != 1 || all[0].Reason != InitrdDamaged || !strings.HasPrefix(all[0].Text, "The initrd of /boot/vmlinuz-6.1 is damaged") ||
		!strings.HasSuffix(all[0].Cure, ": update-initramfs -u -k 6.1") {
		t.Error(told(all))
	}
}

func TestRootUnseen(t *testing.T) {
	all := look(t, nil, redHatRamdisk.with(tree{"etc/lvm/devices/system.devices": "IDTYPE=sys_wwid IDNAME=naa.6000c29 DEVNAME=/dev/sda2 PVID=x PART=2\n"}), "")
	if len(all) != 1 || all[0].Reason != RootUnseen || all[0].Effect != Hint {
		t.Error(told(all))
	}
}

// TestDiskNames has /etc/fstab as installers wrote it when they still named disks, and as people add to it.
func TestDiskNames(t *testing.T) {
	files := modern.with(tree{
		"/usr/sbin/update-initramfs": "",
		"/etc/fstab": "\ufeff/dev/sda1\t/\text4\tdefaults\t1 1\r\n/dev/sda2\tswap\tswap\tdefaults\t0 0\r\n/dev/sda3\t/var\txfs\tdefaults\t0 0\r\n" +
			"/dev/nvme0n1p1 /srv ext4 defaults 0 0\n/dev/sdb1 /home ext4 defaults 0 0\n/dev/disk/by-path/pci-0000:03:00.0-scsi-0:0:1:0-part1 /data ext4 noauto 0 0\n/dev/vda1 /boot ext4 defaults 0 0\n" +
			"/dev/disk/by-uuid/1-2 /u ext4 defaults 0 0\n/dev/sdc1 /media/stick auto rw,user 0 0\nbroken\n",
		"/etc/crypttab": "# <name> <device> <key> <options>\nsecret /dev/hda5 none luks\nother UUID=1 none luks\n",
	})
	want := `no-start mount-name: /etc/fstab names disks as the old machine did (/dev/sda3, /dev/nvme0n1p1, /dev/sdb1), and the VM has /dev/vda: the guest waits for it, and stops in emergency mode
	Copy the old machine's other disks to the VM, too, or add nofail to their lines. Type as root in the old system, and copy its disk again: for d in /dev/sda3 /dev/nvme0n1p1 /dev/sdb1; do u=$(blkid -s UUID -o value $d) && sed -i "s|$d\([[:space:]]\)|UUID=$u\1|" /etc/fstab; done
no-start mount-name: /etc/crypttab names a disk as the old machine did (/dev/hda5), and the VM has /dev/vda: the guest waits for it, and can't unlock what is on it
	Type at the VM's console in emergency mode, which wants root's password, and restart the guest: sed -i -e 's|/dev/hda5\([[:space:]]\)|/dev/vda5\1|' /etc/crypttab; update-initramfs -u -k 6.1.0-9-amd64
slow-start swap-name: /etc/fstab names a disk as the old machine did (/dev/sda2), and the VM has /dev/vda: the guest waits for it for 90 seconds at each start, and goes on without this swap
	Type as root at the VM's console: sed -i -e 's|/dev/sda2\([[:space:]]\)|/dev/vda2\1|' /etc/fstab
`
	if d := cmp.Diff(want, told(look(t, files, debianRamdisk, ""))); d != "" {
		t.Error(d)
	}
}

func TestArgumentsThatNameDisks(t *testing.T) {
	want := `no-start root-name: The kernel's arguments name the root file system "/dev/sda2", and the VM has no such disk: the guest doesn't start
	Use its new name: duet vm set NAME cmdline="quiet root=/dev/vda2 noresume"
slow-start swap-name: The guest looks for a saved memory on "/dev/xvda3", and the VM has no such disk: it waits for that at each start
	Have it start without that: duet vm set NAME cmdline="quiet root=/dev/vda2 noresume"
`
	ramdisk := debianRamdisk.with(tree{"conf/conf.d/resume": "RESUME=/dev/xvda3\n"})
	if d := cmp.Diff(want, told(look(t, modern, ramdisk, "quiet root=/dev/sda2"))); d != "" {
		t.Error(d)
	}
	for device, want := range map[string]string{
		"/dev/sda": "/dev/vda", "/dev/sdb3": "/dev/vdb3", "/dev/hda1": "/dev/vda1", "/dev/nvme1n1p2": "/dev/vdb2", "/dev/mmcblk0p1": "/dev/vda1",
		"/dev/cciss/c0d0p1": "/dev/vda1", "/dev/sdc": "", "/dev/disk/by-id/ata-X-part1": "",
	} {
		if now, moved := here(device, Machine{Disks: 2}); now != want || !moved {
			t.Errorf("%s is %q, %v", device, now, moved)
		}
	}
	for _, device := range []string{"", "UUID=1", "/dev/vdb1", "/dev/mapper/a", "/dev/vg/sda1", "/dev/md0", "/dev/disk/by-id/dm-name-a", "/dev/sr0", "/dev/sda1x"} {
		if _, moved := here(device, Machine{Disks: 2}); moved {
			t.Errorf("%s counts as moved", device)
		}
	}
}

func TestDisksThatLVMLooksAt(t *testing.T) {
	const file = "/etc/lvm/lvm.conf"
	for _, c := range []struct {
		name, file, text string
		want             string // the cure's end
	}{
		{"its list of RHEL 9", "/etc/lvm/devices/system.devices", "# LVM uses devices listed in this file.\nVERSION=1.1.2\nIDTYPE=sys_wwid IDNAME=naa.6000c29 DEVNAME=/dev/sdb PVID=x\n", "mv /etc/lvm/devices/system.devices /root/ && update-initramfs -u -k 6.1.0-9-amd64"},
		{"a list by names alone", "/etc/lvm/devices/system.devices", "IDTYPE=devname IDNAME=/dev/sdb DEVNAME=/dev/sdb PVID=x\n", ""},
		{"a filter for SCSI disks", file, "devices {\n\tfilter = [ \"a|^/dev/sd.*|\", \"r|.*|\" ]\n}\n", "a|^/dev/vd|\",!' /etc/lvm/lvm.conf && update-initramfs -u -k 6.1.0-9-amd64"},
		{"a filter for all but CDs", file, "global_filter = [ \"r|/dev/cdrom|\", \"a/.*/\" ]\n", ""},
		{"a filter for partitions", file, "filter = [ \"a(/dev/vda[0-9])\", \"r{.*}\" ]\n", ""},
		{"an example", file, "# filter = [ \"r|.*|\" ]\n", ""},
		{"no expression", file, "filter = [ \"a|(|\", \"r|.*|\" ]\nfilter = [\n", ""},
	} {
		all := look(t, modern.with(tree{c.file: c.text}), debianRamdisk, "")
		if c.want == "" && len(all) > 0 || c.want != "" && (len(all) != 1 || all[0].Reason != LVMDevices || !strings.HasSuffix(all[0].Cure, c.want)) {
			t.Errorf("%s:\n%s", c.name, told(all))
		}
	}
}

func TestLogin(t *testing.T) {
	for _, c := range []struct {
		name  string
		files tree
		cure  string
	}{
		{"systemd", modern, ""},
		{"systemd, switched off", modern.with(tree{"/etc/systemd/system/serial-getty@ttyS0.service": ""}), "systemctl unmask serial-getty@ttyS0.service"},
		{"sysvinit", tree{"/etc/inittab": "id:2:initdefault:\n1:2345:respawn:/sbin/getty 38400 tty1\n#T0:23:respawn:/sbin/getty -L ttyS0 9600 vt100\n"}, "vt100' >> /etc/inittab"},
		{"sysvinit with a login", tree{"/etc/inittab": "T0:23:respawn:/sbin/getty -L ttyS0 9600 vt100\n"}, ""},
		{"Alpine", tree{"/etc/inittab": "tty1::respawn:/sbin/getty 38400 tty1\n"}, "echo 'ttyS0::respawn:/sbin/getty -L 115200 ttyS0 vt100' >> /etc/inittab"},
		{"RHEL 6", tree{"/etc/inittab": "id:3:initdefault:\n", "/etc/init/serial.conf": "x"}, ""},
	} {
		all := look(t, c.files, debianRamdisk, "")
		if c.cure == "" && len(all) > 0 || c.cure != "" && (len(all) != 1 || all[0].Reason != ConsoleLogin || !strings.HasSuffix(all[0].Cure, c.cure)) {
			t.Errorf("%s:\n%s", c.name, told(all))
		}
	}
}
