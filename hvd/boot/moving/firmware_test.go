package moving

import (
	"strings"
	"testing"
)

// TestWithFirmware: the definition's kernel arguments don't reach a guest that its own boot loader starts, so no cure names them.
func TestWithFirmware(t *testing.T) {
	files := modern.with(tree{"/etc/network/interfaces": "auto eth0\niface eth0 inet dhcp\n", "/etc/systemd/system/serial-getty@.service": ""})
	for args, want := range map[string][]string{
		"root=/dev/sda2 resume=/dev/sda3":    {"argument root=/dev/vda2 in the guest's boot loader", "argument net.ifnames=0 in", "argument noresume in"},
		"root=/dev/disk/by-id/ata-old-part2": {"root=UUID=... in the guest's boot loader"},
	} {
		cures := ""
		for _, f := range Find(Guest{Files: files, Args: args}, Machine{Name: "db", MAC: newMAC, Disks: 1, Firmware: true}) {
			cures += f.Cure + "\n"
			if f.Mend != nil {
				t.Errorf("%s: %s is said to be mended by %v", args, f.Reason, f.Mend)
			}
		}
		if strings.Contains(cures, "cmdline=") || strings.Contains(cures, "console") || strings.Contains(cures, "getty") {
			t.Errorf("%s:\n%s", args, cures)
		}
		for _, w := range want {
			if !strings.Contains(cures, w) {
				t.Errorf("%s: no cure says %q:\n%s", args, w, cures)
			}
		}
	}
}

// TestFurtherCard: the first card isn't to get an address that the second one has.
func TestFurtherCard(t *testing.T) {
	files := modern.with(tree{"/etc/systemd/network/10-lan.network": "[Match]\nMACAddress=" + oldMAC + "\n[Network]\nDHCP=yes\n", "/etc/systemd/system/multi-user.target.wants/systemd-networkd.service": "unit"})
	for more, want := range map[string]bool{"02:00:00:00:00:01": true, strings.ToUpper(oldMAC): false} {
		found := false
		for _, f := range Find(Guest{Files: files}, Machine{MAC: newMAC, MoreMACs: []string{more}, Disks: 1}) {
			found = found || f.Reason == NetworkAddress
		}
		if found != want {
			t.Errorf("with a second card %s: found %t", more, found)
		}
	}
}
