package boot

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/boot/moving"
	"github.com/duet-ft/duet/image/tier"
)

// TestMoving looks at disks whose /boot is a partition of its own, as installers make them.
func TestMoving(t *testing.T) {
	bootPart := disk(t, map[string]string{
		"vmlinuz-6.1": string(bzImage(1)), "initrd.img-6.1": "damaged", "config-6.1": "CONFIG_VIRTIO_BLK=y\n",
		"grub/grub.cfg": "menuentry 'Linux' {\n  linux /vmlinuz-6.1 root=/dev/mapper/vg-root ro\n  initrd /initrd.img-6.1\n}\n",
	})
	system := disk(t, map[string]string{
		"usr/lib/systemd/systemd": "", "lib": "->usr/lib", "etc/fstab": "/dev/sda5 /var ext4 defaults 0 2\n", "etc/network/interfaces": "iface ens192 inet dhcp\n", "boot/": "",
	})
	m := moving.Machine{MAC: "02:12:34:56:78:9a", Disks: 1}
	for _, c := range []struct {
		name string
		disk []byte
		want string
	}{
		{"root on ext4", partitioned(true, bootPart, system), "initrd-damaged mount-name network-name"},
		{"root on LVM", partitioned(true, bootPart, lvm()), "initrd-damaged root-unseen"},
	} {
		all, err := Moving(bytes.NewReader(c.disk), int64(len(c.disk)), m)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, f := range all {
			got = append(got, string(f.Reason))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %q", c.name, got)
		}
	}
	// With firmware the boot loader's arguments count, also for a root on ext4, and those of the definition don't.
	named := partitioned(true, disk(t, map[string]string{
		"vmlinuz-6.1": string(bzImage(1)), "initrd.img-6.1": "damaged",
		"grub/grub.cfg": "menuentry 'Linux' {\n  linux /vmlinuz-6.1 root=/dev/sda2 ro\n  initrd /initrd.img-6.1\n}\n",
	}), system)
	all, err := Moving(bytes.NewReader(named), int64(len(named)), moving.Machine{MAC: m.MAC, Disks: 1, Firmware: true, Cmdline: "root=/dev/vda2"})
	if err != nil || !slices.ContainsFunc(all, func(f moving.Finding) bool { return f.Reason == moving.RootName }) {
		t.Errorf("with firmware: %+v, %v", all, err)
	}
	if _, err := Moving(bytes.NewReader(system), int64(len(system)), m); !errors.Is(err, ErrNoKernel) {
		t.Errorf("without a kernel: %v", err)
	}
}

// TestMovingARealGuest looks at a disk image that somebody built for Duet, so there is nothing to find.
func TestMovingARealGuest(t *testing.T) {
	tier.In(t, "nightly")
	name := os.Getenv("DUET_TEST_GUEST")
	if name == "" {
		t.Skip("DUET_TEST_GUEST names no disk image")
	}
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		t.Fatal(err)
	}
	all, err := Moving(f, size, moving.Machine{MAC: "02:12:34:56:78:9a", Disks: 1})
	if err != nil {
		t.Fatal(err)
	}
	for _, found := range all {
		t.Errorf("%s: %s. %s", found.Reason, found.Text, found.Cure)
	}
}
