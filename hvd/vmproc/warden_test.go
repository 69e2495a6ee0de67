package vmproc

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"net"
	"net/netip"
	"path/filepath"
	"sync"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/warden"
)

// kept has for each process of a test how its warden was made.
var kept sync.Map

func wardenOf(p *Process) warden.Config {
	cfg, _ := kept.Load(p)
	return cfg.(warden.Config)
}

func keyOf(p *Process) ed25519.PrivateKey { return wardenOf(p).Key }

// guarded is a process whose warden runs in this program. What cfg leaves empty is made up. With a volume, the warden has looked there.
func guarded(t *testing.T, cfg warden.Config) *Process {
	t.Helper()
	if cfg.Host == nil {
		cfg.Host = &hostcfg.Config{}
	}
	if cfg.RunDir == "" {
		cfg.RunDir = t.TempDir()
	}
	if cfg.HostConfig == "" {
		cfg.HostConfig = filepath.Join(t.TempDir(), "host.json")
	}
	if cfg.Key == nil {
		cfg.Key = hostkey.New()
	}
	cfg.Out, cfg.Knock = refusals{t}, knockHere
	w := warden.New(cfg)
	if cfg.Host.Volume != nil {
		if err := w.Open(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	client, both, err := w.Beside()
	if err != nil {
		t.Fatal(err)
	}
	p := newProcess(t.Context(), client)
	kept.Store(p, cfg)
	t.Cleanup(func() {
		if err := both.Close(); err != nil {
			t.Error(err)
		}
	})
	hello, err := client.Hello(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	p.host, p.def = hello.Host, hello.Share.Definition
	return p
}

// refusals fails the test when the warden refuses something: these processes are honest.
type refusals struct{ t *testing.T }

func (r refusals) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(api.ReasonProcessRefused)) {
		r.t.Errorf("the warden says %s", line)
	}
	return len(line), nil
}

// knockHere also knocks at this computer's own ports, where the guests of tests have theirs.
func knockHere(ctx context.Context, at netip.AddrPort) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", at.String())
	if err != nil {
		return err
	}
	return conn.Close()
}

// connect is Process.open without KVM and without a jail.
func (p *Process) connect(ctx context.Context) error {
	hello, err := p.warden.Hello(ctx)
	if err != nil {
		return err
	}
	return p.openVolume(ctx, hello)
}
