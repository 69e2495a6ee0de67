package lab

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/lab/ether"
)

// permDir is a native host's /perm.
func (h *Host) permDir() string { return filepath.Join(h.dir, "perm") }

func (h *Host) makePerm() error {
	errs := []error{os.RemoveAll(h.permDir())} // of the host that this one replaces
	for name, content := range h.cfg.Perm {
		path := filepath.Join(h.permDir(), name)
		errs = append(errs, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600))
	}
	return errors.Join(append(errs, os.MkdirAll(h.permDir(), 0o700))...)
}

// bootNative is Boot for a host with HostConfig.Native. h.mu is held.
func (h *Host) bootNative() error {
	cfg := native.Config{
		Program: h.cfg.Native, Perm: h.permDir(), Gateway: netip.MustParseAddr(GatewayIP), Fast: h.cfg.Fast, KVM: h.cfg.KVM,
		Output: io.MultiWriter(h.syslog.log, h.syslog.file), Drives: h.nativeDrives(),
		NICs: []native.NIC{{MAC: MAC(h.cfg.Number), Socket: h.Port.Path(), Address: netip.MustParsePrefix(h.IP() + "/24")}},
	}
	if h.cfg.Processors == 1 {
		cfg.Core = new(h.lab.Core + h.cfg.Core)
	}
	if h.cfg.Direct != nil {
		cfg.NICs = append(cfg.NICs, native.NIC{MAC: directMAC(h.cfg.Number), Socket: h.cfg.Direct.Path()})
	}
	for i, p := range h.cfg.Storage {
		cfg.NICs = append(cfg.NICs, native.NIC{MAC: storageMAC(i, h.cfg.Number), Socket: p.Path(), Address: StorageAddress(h.cfg.Number)})
	}
	m, err := native.Start(cfg)
	if err != nil {
		return fmt.Errorf("host %s: %w", h.cfg.Name, err)
	}
	h.emulator = m
	return nil
}

// Native is the host's machine if it is a native one.
func (h *Host) Native() *native.Machine {
	m, _ := h.lastBooted().(*native.Machine)
	return m
}

// KillVM kills the process of a VM on a native host.
func (h *Host) KillVM(name string) error { return h.Native().Do(native.KillVM, name) }

// clientsMAC is the hardware address of the model guests' clients.
var clientsMAC = ether.MAC{0x5a, 0x94, 0xef, 0xe4, 0x0c, 0xde}

// modelClients puts the model guests' clients on the network. They have the gateway's IP address,
// as TCP clients do; its network stack makes no UDP sockets.
func (n *Network) modelClients() *modelguest.Clients {
	port, conn := ether.NewPipe("model clients")
	n.Hub.AttachFixed(port, clientsMAC)
	n.mu.Lock()
	n.ports = append(n.ports, port)
	n.mu.Unlock()
	self := modelguest.Station{MAC: clientsMAC, IP: netip.MustParseAddr(GatewayIP).As4()}
	c := modelguest.NewClients(self, func(frame []byte) {
		_, _ = conn.Write(ether.AppendFrame(nil, frame)) // it fails when the network is closed
	})
	go func() {
		for frame, err := ether.ReadFrame(conn); err == nil; frame, err = ether.ReadFrame(conn) {
			c.Receive(frame)
		}
	}()
	return c
}

func modelStation(number int) modelguest.Station {
	mac, _ := net.ParseMAC(MAC(number)) // it is well formed
	return modelguest.Station{MAC: [6]byte(mac), IP: netip.MustParseAddr(IP(number)).As4()}
}

// DialModel connects to the model guest that is station number station.
func (n *Network) DialModel(ctx context.Context, station int) (net.Conn, error) {
	return n.DialModelPaced(ctx, station, modelguest.Eager)
}

// DialModelPaced is DialModel for a client that repeats its requests at another pace.
func (n *Network) DialModelPaced(ctx context.Context, station int, pace modelguest.Pace) (net.Conn, error) {
	return n.clients().Dial(ctx, modelStation(station), pace)
}

// ModelProbe returns a function that reports whether a model guest answers at this host's port,
// wherever the switch takes it to be. The switch learns nothing from that. It uses Port.Only.
func (h *Host) ModelProbe(station int) func(context.Context) bool {
	const proberNumber = 98
	self := modelStation(proberNumber)
	c := modelguest.NewClients(self, h.Port.Send)
	h.Port.Only(ether.FromMachine, func(frame []byte) bool {
		c.Receive(frame)
		return !bytes.HasPrefix(frame, self.MAC[:])
	})
	return func(ctx context.Context) bool { return c.Probe(ctx, modelStation(station)) }
}
