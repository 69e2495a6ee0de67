package sensors

import (
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/ftlink/nic/nictest"
	"github.com/duet-ft/duet/hvd/internal/fitness"
)

func hostWith(files map[string]string) Host {
	root := fstest.MapFS{}
	for name, text := range files {
		root[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return Host{Root: root, Bridge: "br0"}
}

func TestUplinkIgnoresTaps(t *testing.T) {
	for text, carrier := range map[string]bool{"1\n": true, "0\n": false, "": false} {
		h := hostWith(map[string]string{
			sysNet + "/br0/brif/vlan0": "", sysNet + "/vlan0/carrier": text,
			sysNet + "/br0/brif/tap0": "", sysNet + "/tap0/carrier": "1\n", sysNet + "/tap0/tun_flags": "0x1002\n",
		})
		if got := h.Uplink(); got != (fitness.Uplink{Name: "vlan0", Carrier: carrier}) {
			t.Errorf("%q: %+v", text, got)
		}
	}
}

// The formats are those of Linux's edac_mc_sysfs.c, pcie/aer.c and proc/meminfo.c.
func TestCounters(t *testing.T) {
	const mc, pci = "sys/devices/system/edac/mc/", "sys/bus/pci/devices/"
	h := hostWith(map[string]string{
		mc + "mc0/ce_count": "12\n", mc + "mc0/ue_count": "1\n", mc + "uevent": "",
		"proc/meminfo":                           "MemTotal:  1000 kB\nHardwareCorrupted:     8 kB\n",
		pci + "0000:00:00.0/class":               "0x060000\n",
		pci + "0000:03:00.0/aer_dev_correctable": "RxErr 4\nBadTLP 2\nTOTAL_ERR_COR 5\n",
		pci + "0000:03:00.0/aer_dev_nonfatal":    "TLP 2\nTOTAL_ERR_NONFATAL 2\n",
		pci + "0000:03:00.0/aer_dev_fatal":       "DLP 1\nTOTAL_ERR_FATAL 1\n",
	})
	const want = `["corrected memory errors at mc0: 12" "uncorrected memory errors at mc0: 1" "damaged memory pages: 2" ` +
		`"corrected PCIe errors at 0000:03:00.0: 5" "uncorrected PCIe errors at 0000:03:00.0: 3"]`
	if got := fmt.Sprintf("%q", h.Counters()); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func address(text string) func(netlink.Link) error {
	return func(l netlink.Link) error {
		a, err := netlink.ParseAddr(text)
		if err != nil {
			return err
		}
		a.Flags = unix.IFA_F_NODAD
		return netlink.AddrAdd(l, a)
	}
}

// TestProbe asks Linux, which is the gateway in a second network namespace.
func TestProbe(t *testing.T) {
	if !nictest.Alone(t) {
		return
	}
	nictest.Cable(t, "up")
	nictest.Switch(t, "br0", "up0")
	runtime.LockOSThread()
	here, err := unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY, 0)
	must(t, err)
	must(t, unix.Unshare(unix.CLONE_NEWNET))
	there, err := unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY, 0)
	must(t, err)
	must(t, unix.Setns(here, unix.CLONE_NEWNET))
	nictest.Set(t, "up1", func(l netlink.Link) error { return netlink.LinkSetNsFd(l, there) })

	h := hostWith(nil)
	if gateway, _ := h.Probe(t.Context()); gateway != "" {
		t.Errorf("without a route, %s is probed", gateway)
	}
	for _, c := range []struct{ own, gateway, bits string }{{"fe80::2", "fe80::1", "/64"}, {"192.0.2.2", "192.0.2.1", "/24"}} {
		expect := func(want bool) {
			t.Helper()
			for range 120 { // links take a moment to come up
				if gateway, answered := h.Probe(t.Context()); gateway == c.gateway && answered == want {
					return
				}
			}
			t.Fatalf("%s: answered is never %t", c.gateway, want)
		}
		atGateway := func(do func(netlink.Link) error) {
			must(t, unix.Setns(there, unix.CLONE_NEWNET))
			nictest.Set(t, "up1", do)
			must(t, unix.Setns(here, unix.CLONE_NEWNET))
		}
		atGateway(netlink.LinkSetUp)
		nictest.Set(t, "br0", address(c.own+c.bits))
		nictest.Set(t, "br0", func(l netlink.Link) error {
			return netlink.RouteAdd(&netlink.Route{LinkIndex: l.Attrs().Index, Gw: net.ParseIP(c.gateway)})
		})
		expect(false)
		atGateway(address(c.gateway + c.bits))
		expect(true)
	}
	h = hostWith(map[string]string{sysNet + "/up0/tun_flags": "0x1002\n"})
	if gateway, answered := h.Probe(t.Context()); answered {
		t.Errorf("the answer of %s counts, though it came from a guest", gateway)
	}
}

func FuzzAnswers(f *testing.F) {
	v4, v6, mac := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("fe80::1"), []byte{2, 5: 1}
	f.Add(slices.Concat(arpReply, mac, v4.AsSlice()))
	f.Add(slices.Concat([]byte{ndAdvertisement, 7: 0}, v6.AsSlice(), []byte{ndTargetMAC, 1}, mac))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, got := range []net.HardwareAddr{parseARP(b, v4), parseND(b, v6)} {
			if got != nil && len(got) != len(mac) {
				t.Errorf("%v is no MAC address", got)
			}
		}
	})
}
