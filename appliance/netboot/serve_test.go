package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/iana"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/appliance/netboot/tftp"
	"github.com/duet-ft/duet/ftlink/nic/nictest"
	"github.com/duet-ft/duet/hvd/api"
)

// firmware is a machine at the other end of a cable, in a network namespace of its own.
type firmware struct {
	t  *testing.T
	do chan func()
}

// newFirmware takes a NIC into a new namespace. What is given to run there opens its sockets there.
func newFirmware(t *testing.T, nic string) *firmware {
	t.Helper()
	f := &firmware{t, make(chan func())}
	t.Cleanup(func() { close(f.do) })
	ready := make(chan int)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with the namespace
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			t.Error(err)
		}
		ready <- unix.Gettid()
		for do := range f.do {
			do()
		}
	}()
	ns, err := os.Open(fmt.Sprintf("/proc/self/task/%d/ns/net", <-ready))
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	nictest.Set(t, nic, func(l netlink.Link) error { return netlink.LinkSetNsFd(l, int(ns.Fd())) })
	f.run(func() { nictest.Set(t, nic, netlink.LinkSetUp) })
	return f
}

func (f *firmware) run(do func()) {
	done := make(chan struct{})
	f.do <- func() { defer close(done); do() }
	<-done
}

// ask sends a DHCP request as firmware without an address does, and returns the answer; nil if none comes.
func (f *firmware) ask(n *network, kind dhcpv4.MessageType, class string, arch iana.Arch) *dhcpv4.DHCPv4 {
	f.t.Helper()
	q, err := dhcpv4.New(dhcpv4.WithHwAddr(net.HardwareAddr{2, 0, 0, 0, 0, 1}), dhcpv4.WithMessageType(kind),
		dhcpv4.WithOption(dhcpv4.OptClassIdentifier(class)), dhcpv4.WithOption(dhcpv4.OptClientArch(arch)))
	if err != nil {
		f.t.Fatal(err)
	}
	var c net.PacketConn
	f.run(func() {
		lc := net.ListenConfig{Control: n.bind}
		c, err = lc.ListenPacket(f.t.Context(), "udp4", ":68")
	})
	if err != nil {
		f.t.Fatal(err)
	}
	defer c.Close()
	for range 20 { // the cable may have been plugged in just now
		if _, err := c.WriteTo(q.ToBytes(), &net.UDPAddr{IP: net.IPv4bcast, Port: 67}); err != nil {
			continue
		}
		b := make([]byte, 1500)
		if err := c.SetReadDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
			f.t.Fatal(err)
		}
		size, _, err := c.ReadFrom(b)
		if err != nil {
			continue
		}
		a, err := dhcpv4.FromBytes(b[:size])
		if err != nil {
			f.t.Fatal(err)
		}
		return a
	}
	return nil
}

// load gets a file by TFTP in windows of 4, as edk2 does.
func (f *firmware) load(server, name string) ([]byte, error) {
	var c net.PacketConn
	var err error
	f.run(func() { c, err = net.ListenPacket("udp4", ":0") })
	if err != nil {
		return nil, err
	}
	defer c.Close()
	to := net.Addr(&net.UDPAddr{IP: net.ParseIP(server), Port: tftpPort})
	packet := []byte("\x00\x01" + name + "\x00octet\x00blksize\x001468\x00windowsize\x004\x00")
	var got []byte
	b := make([]byte, 1500)
	const patience, askAgain = 5 * time.Minute, 3 * time.Second
	begun, answered := time.Now(), false
	for have := 0; ; {
		if _, err := c.WriteTo(packet, to); err != nil {
			return nil, err
		}
		for {
			wait := patience
			if !answered {
				wait = askAgain
			}
			if err := c.SetReadDeadline(time.Now().Add(wait)); err != nil {
				return nil, err
			}
			size, from, err := c.ReadFrom(b)
			if !answered && errors.Is(err, os.ErrDeadlineExceeded) && time.Since(begun) < patience {
				break // a request is lost where the server's socket is full, and only the client can repeat it
			}
			switch {
			case err != nil:
				return got, err
			case answered && from.String() != to.String():
				continue // the answer to a repeated request
			case b[1] == 5:
				return got, errors.New(string(b[4 : size-1]))
			case b[1] == 3 && (int(b[2])<<8|int(b[3])) == (have+1)&0xffff:
				have++
				got = append(got, b[4:size]...)
			}
			to, packet, answered = from, []byte{0, 4, byte(have >> 8), byte(have)}, true
			if b[1] == 3 && size < 4+1468 {
				_, err := c.WriteTo(packet, to)
				return got, err
			}
			if b[1] != 3 || have%4 == 0 {
				break
			}
		}
	}
}

// get asks by HTTP.
func (f *firmware) get(method, url string) (*http.Response, []byte, error) {
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, address string) (c net.Conn, err error) {
		f.run(func() { c, err = (&net.Dialer{Timeout: time.Second}).DialContext(ctx, network, address) })
		return c, err
	}}}
	r, err := http.NewRequest(method, url, nil)
	if err != nil {
		return nil, nil, err
	}
	a, err := c.Do(r)
	if err != nil {
		return nil, nil, err
	}
	defer a.Body.Close()
	b, err := io.ReadAll(a.Body)
	return a, b, err
}

// TestServe boots a machine's firmware over a cable, by both ways, under a hail of packets that mean nothing; before and after,
// nothing is answered.
func TestServe(t *testing.T) {
	if !nictest.Alone(t) {
		return
	}
	nictest.Cable(t, "boot")
	file := make([]byte, 100<<20/16+100)
	rand.NewChaCha8([32]byte{}).Read(file)
	var mu sync.Mutex
	var seen machines
	n := &network{nic: "boot0", self: cableNet(0), file: io.NewSectionReader(bytes.NewReader(file), 0, int64(len(file))), note: func(m api.Machine) {
		mu.Lock()
		defer mu.Unlock()
		seen.note(m)
	}}
	if err := address(n.nic, n.self, true); err != nil {
		t.Fatal(err)
	}
	f := newFirmware(t, "boot1")
	far := &network{nic: "boot1"}
	const pxe, web = "PXEClient:Arch:00007", "HTTPClient:Arch:00016"
	if a := f.ask(far, dhcpv4.MessageTypeDiscover, pxe, iana.EFI_X86_64); a != nil {
		t.Errorf("before the window is open: %s", a.Summary())
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var all sync.WaitGroup
	if err := n.serve(ctx, &all); err != nil {
		t.Fatal(err)
	}
	offer := f.ask(far, dhcpv4.MessageTypeDiscover, pxe, iana.EFI_X86_64)
	if offer == nil || offer.YourIPAddr.String() != "198.18.77.2" || offer.BootFileName != fileName {
		t.Fatalf("offer: %v", offer)
	}
	f.run(func() {
		nictest.Set(t, "boot1", func(l netlink.Link) error {
			return netlink.AddrAdd(l, &netlink.Addr{IPNet: &net.IPNet{IP: offer.YourIPAddr, Mask: offer.SubnetMask()}})
		})
	})
	f.hail(t, offer.ServerIPAddr)
	got, err := f.load(offer.ServerIPAddr.String(), offer.BootFileName)
	if err != nil || !bytes.Equal(got, file) {
		t.Errorf("TFTP: %d of %d bytes, %v", len(got), len(file), err)
	}
	if _, err := f.load(offer.ServerIPAddr.String(), "/perm/duet/host.key"); err == nil || err.Error() != "no such file" {
		t.Errorf("another file: %v", err)
	}
	offer = f.ask(far, dhcpv4.MessageTypeRequest, web, iana.EFI_X86_64_HTTP)
	if offer == nil {
		t.Fatal("no offer for HTTP")
	}
	if a, _, err := f.get(http.MethodHead, offer.BootFileName); err != nil || a.ContentLength != int64(len(file)) || a.Header.Get("Content-Type") != "application/efi" {
		t.Errorf("HEAD: %+v, %v", a, err)
	}
	if _, got, err := f.get(http.MethodGet, offer.BootFileName); err != nil || !bytes.Equal(got, file) {
		t.Errorf("HTTP: %d of %d bytes, %v", len(got), len(file), err)
	}
	if a, _, err := f.get(http.MethodGet, offer.BootFileName+"/../perm"); err != nil || a.StatusCode != http.StatusNotFound {
		t.Errorf("another file: %+v, %v", a, err)
	}
	mu.Lock()
	if len(seen) != 1 || seen[0] != (api.Machine{MAC: "02:00:00:00:00:01", Address: "198.18.77.2", By: "HTTP", Percent: 100}) {
		t.Errorf("machines: %+v", seen)
	}
	mu.Unlock()

	cancel()
	all.Wait()
	if a := f.ask(far, dhcpv4.MessageTypeDiscover, pxe, iana.EFI_X86_64); a != nil {
		t.Errorf("after the window was shut: %s", a.Summary())
	}
	if _, _, err := f.get(http.MethodGet, offer.BootFileName); err == nil {
		t.Error("HTTP goes on after the window was shut")
	}
}

// hail sends what no firmware sends to all ports.
func (f *firmware) hail(t *testing.T, to net.IP) {
	t.Helper()
	var c net.PacketConn
	var err error
	f.run(func() { c, err = net.ListenPacket("udp4", ":0") })
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	b := make([]byte, 1400)
	r := rand.NewChaCha8([32]byte{1})
	for i := range 3000 {
		r.Read(b)
		if i%3 == 1 {
			copy(b, "\x00\x01duet.efi\x00octet\x00") // a transfer that nobody takes
			b = b[:17]
		}
		if _, err := c.WriteTo(b, &net.UDPAddr{IP: to, Port: []int{67, tftpPort, 4011}[i%3]}); err != nil {
			t.Fatal(err)
		}
		b = b[:1400]
	}
	if tftp.MaxRequest >= len(b) {
		t.Error("no packet was longer than a request")
	}
}

// TestNoCable asks a host without a second NIC.
func TestNoCable(t *testing.T) {
	if !nictest.Alone(t) {
		return
	}
	nictest.Cable(t, "virtual") // no hardware
	h := handler(&window{})
	for _, c := range []struct{ method, body, want string }{
		{http.MethodPost, "{}", "no second NIC for the direct cable"},
		{http.MethodPost, `{"lan": true}`, "br0"},
		{http.MethodPost, `{"lan": 1}`, "the body must be"},
		{http.MethodGet, "", "{}"},
		{http.MethodDelete, "", "{}"},
	} {
		a := httptest.NewRecorder()
		h.ServeHTTP(a, httptest.NewRequest(c.method, "/v1/netboot", strings.NewReader(c.body)))
		if b := a.Body.String(); !strings.Contains(b, c.want) || (a.Code == http.StatusOK) != (c.want == "{}") {
			t.Errorf("%s %s: %d %s", c.method, c.body, a.Code, b)
		}
	}
}

// TestPartner expects the window to be shut by a new partner.
func TestPartner(t *testing.T) {
	asked := 0
	w := &window{paired: func(context.Context) bool { asked++; return asked == 2 }}
	ctx, cancel := context.WithTimeout(t.Context(), 10*askPaired)
	defer cancel()
	found := false
	w.awaitPartner(ctx, func() { found = true })
	if !found || asked != 2 {
		t.Errorf("found %t after %d questions", found, asked)
	}
}
