package boottest

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/target"
	"github.com/duet-ft/duet/image/tier"
)

// TestStaticAddress boots a host whose host.json fixes its address, other than DHCP's, and names two NICs for storage. The host talks to
// each port of its target by the NIC for it, and reaches the second one when the way to the first is cut.
func TestStaticAddress(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 3})
	l := startBeside(t)
	volume, err := target.Start(t.Context(), target.Config{Dir: filepath.Join(t.TempDir(), "target"), Size: 64 << 20})
	if errors.Is(err, target.ErrMissing) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer volume.Kill()
	port := strconv.Itoa(volume.Port())
	cable, err := l.NewCable("static")
	if err != nil {
		t.Fatal(err)
	}
	network, err := l.NewStorage()
	if err != nil {
		t.Fatal(err)
	}
	ways := [2]*storageWay{storagePort(t, network, "first"), storagePort(t, network, "second")}
	text, err := json.Marshal(hostcfg.Config{
		Name: "static", Static: &hostcfg.Static{Address: netip.MustParsePrefix(lab.IP(13) + "/24"), Gateway: netip.MustParseAddr(lab.GatewayIP)},
		Volume:  &hostcfg.Volume{Portal: net.JoinHostPort(lab.StorageIP1, port), Portal2: net.JoinHostPort(lab.StorageIP2, port), Target: volume.IQN()},
		Storage: []hostcfg.Storage{{NIC: "eth2", Address: netip.MustParsePrefix("192.168.126.100/24"), MTU: 9000}, {NIC: "eth3"}}, // the second one by DHCP
	})
	if err != nil {
		t.Fatal(err)
	}
	h := boot(t, l, lab.HostConfig{
		Name: "static", Number: 13, Direct: cable.A, Storage: []*ether.Port{ways[0].port, ways[1].port}, Perm: map[string][]byte{"duet/host.json": text},
	})
	waitPage(t, h)
	waitLog(t, h, `netcfg: .*static address `+lab.IP(13)+`/24, router `+lab.GatewayIP)
	waitLog(t, h, `hvd: no volume: volume is not formatted for Duet`) // the host has read it
	if !ways[0].first.Load() {
		t.Error("the host reads its volume, and not by the first NIC")
	}
	ways[0].port.Cut(ether.FromMachine, true)
	eventually(t, l, "the host to talk to the target's second port by the second NIC", ways[1].second.Load)
	if ways[0].second.Load() {
		t.Error("the first NIC was used for the target's second port")
	}
}

// storageWay is where a NIC for storage is plugged in, and whether data went from there to each port of the target.
type storageWay struct {
	port          *ether.Port
	first, second atomic.Bool
}

func storagePort(t *testing.T, n *lab.Network, name string) *storageWay {
	t.Helper()
	p, err := n.NewPort(name)
	if err != nil {
		t.Fatal(err)
	}
	w := &storageWay{port: p}
	p.Only(ether.FromMachine, func(f []byte) bool {
		const ethernet, ip, tcp = 14, 20, 6
		if len(f) >= ethernet+ip+20 && f[12] == 8 && f[13] == 0 && f[ethernet+9] == tcp {
			head := ip + int(f[ethernet+ip+12]>>4)*4
			if int(binary.BigEndian.Uint16(f[ethernet+2:])) > head { // it has data
				to := net.IP(f[ethernet+16 : ethernet+20]).String()
				w.first.Store(w.first.Load() || to == lab.StorageIP1)
				w.second.Store(w.second.Load() || to == lab.StorageIP2)
			}
		}
		return true
	})
	return w
}
