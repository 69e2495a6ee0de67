package moving

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	const interfaces, rules = "/etc/network/interfaces", "/etc/udev/rules.d/70-net.rules"
	// Each shape has settings for n cards.
	for _, c := range []struct {
		shape string
		usual int
		files func(n int) tree
	}{
		{"cards that rules name", 100, func(n int) tree {
			return tree{interfaces: tenfold.Lines(n, "iface lan%d inet dhcp\n"), rules: tenfold.Lines(n, "NAME=\"lan%d\"\n")}
		}},
		{"files that are included again and again", 20, func(n int) tree {
			return numbered(n, "/etc/network/interfaces.d/%d", "iface eth1 inet dhcp\n").with(tree{interfaces: strings.Repeat("source interfaces.d/*\n", n)})
		}},
		{"files of NetworkManager", 20, func(n int) tree {
			return numbered(n, "/etc/NetworkManager/system-connections/%d", "[connection]\ntype=ethernet\n[ipv4]\nmethod=auto\n").
				with(numbered(n, "/etc/NetworkManager/conf.d/%d.conf", "[main]\n")).with(tree{"/usr/sbin/NetworkManager": ""})
		}},
		{"keys of netplan", 20, func(n int) tree {
			return tree{"/etc/netplan/a.yaml": "network:\n ethernets:\n" + tenfold.Lines(n, "  eth%d: {}\n") + tenfold.Lines(50*n, "k%d:\n")}
		}},
		{"duplicate keys of netplan", 10, func(n int) tree {
			return tree{"/etc/netplan/a.yaml": "network:\n ethernets:\n" + tenfold.Lines(n, "  eth%d: {}\n") + "  eth:\n" + strings.Repeat("   mtu: 1\n", 5*n)}
		}},
	} {
		tenfold.Check(t, c.shape, c.usual, func(n int) tenfold.Parse {
			g := Guest{Files: c.files(n)}
			return func() (int, error) {
				s := newSystem(g)
				return len(s.profiles(s.naming())), nil
			}
		})
	}
	tenfold.Check(t, "exclamation marks", 200, func(n int) tenfold.Parse {
		patterns := strings.Fields(strings.Repeat("!!", n) + tenfold.Lines(n, "eth%d "))
		return func() (int, error) {
			if !glob(patterns, "eth0") {
				return 0, errors.New("an even number of them negates")
			}
			return len(patterns), nil
		}
	})
	tenfold.Check(t, "settings in the initrd", 50, func(n int) tenfold.Parse {
		b := ramdiskOf(t, numbered(n, "conf/conf.d/%d", strings.Repeat("#", 1000)+"\n"))
		return func() (int, error) {
			r := readRamdisk(b)
			return strings.Count(r.resume, "\n"), r.err
		}
	})
	tenfold.Check(t, "lines of fstab", 100, func(n int) tenfold.Parse {
		g := Guest{Files: tree{"/etc/fstab": tenfold.Lines(n, "/dev/sda2 /srv/%d ext4 defaults\n") + fmt.Sprintf("/dev/disk/by-path/%d /last ext4 defaults\n", n)}}
		return func() (last int, err error) {
			_, text, _ := strings.Cut(told(Find(g, Machine{MAC: newMAC, Disks: 1})), "by-path/")
			_, err = fmt.Sscanf(text, "%d", &last)
			return last, err
		}
	})
}

// numbered are n files with the same text.
func numbered(n int, format, text string) tree {
	files := tree{}
	for i := range n {
		files[fmt.Sprintf(format, i)] = text
	}
	return files
}
