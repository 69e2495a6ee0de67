package pairlab

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/target/proxy"
)

// chapUser is the initiators' name for CHAP.
const chapUser = "duet"

// keys are the secrets of one pair, made anew for each.
type keys struct {
	host   map[string]ed25519.PrivateKey
	token  string // of both hosts' interfaces
	secret string // of CHAP
}

func makeKeys() keys {
	k := keys{host: map[string]ed25519.PrivateKey{}, token: randomHex(16), secret: randomHex(7)}
	for _, name := range Names {
		k.host[name] = hostkey.New()
	}
	return k
}

// randomHex returns n random bytes as text.
func randomHex(n int) string {
	b := make([]byte, n)
	if _, err := rand.Read(b); err != nil {
		panic(err) // documented never to happen
	}
	return hex.EncodeToString(b)
}

func public(k ed25519.PrivateKey) ed25519.PublicKey { return k.Public().(ed25519.PublicKey) }

func peerOf(name string) string {
	if name == Names[0] {
		return Names[1]
	}
	return Names[0]
}

// Peer is the name of the other host.
func (p *Pair) Peer(name string) string { return peerOf(name) }

// unit is how a host reaches the LUN of a target.
func (p *Pair) unit(t Target, name string) *hostcfg.Volume {
	address, port := lab.TargetIP, fmt.Sprint(netip.MustParseAddrPort(t.Portal()).Port())
	if x := p.proxies[name]; x != nil && t == p.Target {
		port = fmt.Sprint(x.Port())
	}
	if p.cfg.StorageNetwork {
		address = lab.StorageIP1
	}
	return &hostcfg.Volume{Portal: net.JoinHostPort(address, port), Target: t.IQN(), User: chapUser, Secret: p.keys.secret}
}

// hostConfig is a host's host.json.
func (p *Pair) hostConfig(name string) hostcfg.Config {
	peer := peerOf(name)
	cfg := hostcfg.Config{
		Name:   name,
		Peer:   &hostcfg.Peer{Name: peer, Key: hex.EncodeToString(public(p.keys.host[peer]))},
		Volume: p.unit(p.Target, name),
		Token:  p.keys.token,
	}
	if p.Mirrored() {
		cfg.Volume, cfg.Mirror = &hostcfg.Volume{Portal: hostcfg.MirrorPortal}, &hostcfg.Mirror{ID: p.mirrorID}
		if !p.cfg.NoWitness {
			cfg.Mirror.Witness = &hostcfg.Witness{LUN: p.WitnessLUN(name)}
		}
	}
	if p.cfg.NoVolume {
		cfg.Volume = nil
	}
	if p.cfg.StorageNetwork {
		cfg.Storage = []hostcfg.Storage{{NIC: fmt.Sprint("eth", StorageNIC), Address: lab.StorageAddress(numbers[name])}}
	}
	if p.cfg.HostConfig != nil {
		p.cfg.HostConfig(&cfg)
	}
	return cfg
}

// perm makes the files of a host's /perm.
func (p *Pair) perm(name string) (map[string][]byte, error) {
	b, err := json.MarshalIndent(p.hostConfig(name), "", "  ")
	if err != nil {
		return nil, err
	}
	if _, err := hostcfg.Parse(b); err != nil { // a host would say so much later
		return nil, fmt.Errorf("host.json of %s: %w", name, err)
	}
	files := map[string][]byte{"duet/host.json": b, "duet/host.key": hostkey.Format(p.keys.host[name])}
	if p.cfg.CompareMemory {
		files[native.CompareMemoryFile] = nil
	}
	if p.cfg.Shell != nil {
		files["sh"] = p.cfg.Shell
	}
	return files, nil
}

// newHosts makes both hosts. A mirror's disks come first, since the hosts' settings name them.
func (p *Pair) newHosts(ctx context.Context) (err error) {
	for _, name := range Names {
		if p.drives[name], err = p.Lab.NewDrives(name, p.driveSizes()); err != nil {
			return err
		}
	}
	if p.Mirrored() {
		if err := p.makeMirror(ctx); err != nil {
			return fmt.Errorf("mirror: %w", err)
		}
	}
	for core, name := range Names {
		if err := p.newHost(ctx, core, name); err != nil {
			return err
		}
	}
	return nil
}

func (p *Pair) newHost(ctx context.Context, core int, name string) error {
	perm, err := p.perm(name)
	if err != nil {
		return err
	}
	direct := map[string]*ether.Port{Names[0]: p.Cable.A, Names[1]: p.Cable.B}[name]
	p.hosts[name], err = p.Lab.NewHost(ctx, lab.HostConfig{
		Name: name, Number: numbers[name], MemoryMiB: p.cfg.MemoryMiB, Processors: p.cfg.Processors, Core: core, Direct: direct, Perm: perm,
		Drives: p.drives[name], Bays: p.cfg.Bays, Storage: p.storagePorts[name], Native: cmp.Or(p.cfg.HostNative[name], p.cfg.Native), Fast: p.fast(), KVM: p.cfg.KVM,
		Bochs: p.cfg.Bochs, Image: p.cfg.HostImage[name], UEFI: p.cfg.UEFI, Cmdline: p.cfg.Cmdline, Extra: slices.Concat(p.cfg.Extra, p.cfg.HostExtra[name]),
	})
	return err
}

// Host is the host of that name, "a" or "b".
func (p *Pair) Host(name string) *lab.Host { return p.hosts[name] }

// Proxy is what stands between a host and the volume; nil unless Config.Proxied.
func (p *Pair) Proxy(name string) *proxy.Proxy { return p.proxies[name] }

// Token is what the hosts' interfaces ask for.
func (p *Pair) Token() string { return p.keys.token }

// API talks to the host of that name, whose key it pins.
func (p *Pair) API(name string) *api.Client {
	p.clients.mu.Lock()
	defer p.clients.mu.Unlock()
	if p.clients.byHost[name] == nil {
		p.clients.byHost[name] = api.Dial(api.Config{
			Address: p.hosts[name].IP(), Token: p.keys.token, Fingerprint: api.Fingerprint(public(p.keys.host[name])),
			DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
				if p.cfg.Fast || p.cfg.DirectAPI {
					return new(net.Dialer).DialContext(ctx, "unix", p.hosts[name].Native().APISocket())
				}
				conn, err := p.Lab.Net.Dial(ctx, address)
				if err == nil {
					p.clients.mu.Lock()
					defer p.clients.mu.Unlock()
					p.clients.conns[name] = append(p.clients.conns[name], conn)
				}
				return conn, err
			},
		})
	}
	return p.clients.byHost[name]
}

// Kill ends a host by SIGKILL to its QEMU, or to a native host's init.
func (p *Pair) Kill(name string) error {
	err := errors.Join(p.powerCable(name, false), p.hosts[name].Kill())
	p.forget(name)
	return err
}

// SetFrozen stops a host as if it hung, or lets it continue.
func (p *Pair) SetFrozen(name string, frozen bool) error {
	if frozen {
		return p.hosts[name].Freeze(context.Background())
	}
	return p.hosts[name].Thaw(context.Background())
}

// forget drops the connections to a host that is gone: nobody will ever answer on them.
func (p *Pair) forget(name string) {
	p.clients.mu.Lock()
	defer p.clients.mu.Unlock()
	if c := p.clients.byHost[name]; c != nil {
		c.Close()
		delete(p.clients.byHost, name)
	}
}

// Refit gives a host that is off other arguments of its own (see Config.HostExtra), as if it were another computer.
func (p *Pair) Refit(name string, extra []string) {
	p.hosts[name].Refit(slices.Concat(p.cfg.Extra, extra))
}

// Boot switches a host on that was killed. Requests that still wait for it fail, as they would at
// their next TCP keepalive: the lab's stack sends none.
func (p *Pair) Boot(name string) error {
	p.clients.mu.Lock()
	for _, conn := range p.clients.conns[name] {
		conn.Close()
	}
	delete(p.clients.conns, name)
	p.clients.mu.Unlock()
	if err := p.hosts[name].Boot(); err != nil {
		return err
	}
	return p.powerCable(name, true)
}

// Restart boots a host that was killed, and waits until it is up and sees the volume.
func (p *Pair) Restart(ctx context.Context, name string) error {
	if err := p.Boot(name); err != nil {
		return err
	}
	return p.WaitHost(ctx, name)
}

// WaitHost waits until a host's interface answers, and KVM and the volume are all right.
func (p *Pair) WaitHost(ctx context.Context, name string) error {
	return p.wait(ctx, "host "+name+" to be up with KVM and the volume", func(ctx context.Context) (bool, string) {
		if err := p.hosts[name].Off(); err != nil {
			return false, err.Error()
		}
		h, err := p.API(name).Host(ctx)
		if err != nil {
			return false, err.Error()
		}
		return h.KVM == "ok" && (h.Volume == "ok" || p.cfg.NoVolume), fmt.Sprintf("KVM: %s; volume: %s", h.KVM, h.Volume)
	})
}
