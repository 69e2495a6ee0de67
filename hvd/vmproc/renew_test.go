package vmproc

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/tier"
)

// TestRenew changes a VM's definition after its process has read it, on a real target. The process neither boots a guest of another
// size nor goes on without one, and a guest that it has isn't harmed.
func TestRenew(t *testing.T) {
	tier.In(t, "slow")
	if testing.Short() {
		t.Skip("-short: no real target")
	}
	_, host := onTarget(t, map[string][]byte{"db": make([]byte, 2<<20)})
	p := processOn(t, host)
	ctx := t.Context()
	if err := p.connect(ctx); err != nil {
		t.Fatal(err)
	}
	d := withDriver(t, p)
	s, err := iscsi.Dial(ctx, iscsi.Config{
		Portal: host.Volume.Portal, Target: host.Volume.Target, Initiator: nexus.Initiator("b"), ISID: nexus.ISID(nexus.Daemon),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.Join(ctx); err != nil {
		t.Fatal(err)
	}
	v, err := volume.Open(ctx, s)
	if err != nil {
		t.Fatal(err)
	}
	change := func(f func(d *volume.Definition)) {
		t.Helper()
		_, err := v.Redefine(ctx, "db", "", func(d volume.Definition) (volume.Definition, error) {
			f(&d)
			return d, nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	// told is what the loop does once the daemon has told the process.
	told := func() bool {
		t.Helper()
		w := httptest.NewRecorder()
		p.serveRenew(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/vm/renew", nil))
		if w.Code != http.StatusOK {
			t.Errorf("status %d: %s", w.Code, w.Body)
		}
		p.renewing.Lock() // the look may go on behind the answer
		defer p.renewing.Unlock()
		for len(p.calls) > 0 {
			(<-p.calls)(d)
		}
		over := d.Over()
		d = withDriver(t, p)
		return over
	}

	change(func(d *volume.Definition) { d.Cmdline, d.Kernel = "quiet", volume.KernelUntouched })
	if def, err := p.unchanged(ctx); err != nil || def.Cmdline != "quiet" || def.Kernel != volume.KernelUntouched || told() {
		t.Errorf("what counts from the next boot on: %+v, %v", def, err)
	}
	for name, f := range map[string]func(d *volume.Definition){
		"memory": func(d *volume.Definition) { d.MemoryMiB *= 2 },
		"MAC":    func(d *volume.Definition) { d.MAC = "02:12:34:56:78:9a" },
		"CID":    func(d *volume.Definition) { d.CID = 77 },
		"output": func(d *volume.Definition) { d.Output = volume.OutputReceived },
	} {
		change(f)
		if _, err := p.load(ctx); !errors.Is(err, driver.ErrOutdated) {
			t.Errorf("%s: the guest boots: %v", name, err)
		}
		if !told() {
			t.Errorf("%s: the process goes on", name)
		}
		if p.def, err = v.Definition(ctx, "db"); err != nil { // as the next process reads it
			t.Fatal(err)
		}
		if told() {
			t.Errorf("%s: the next process ends, too", name)
		}
	}

	change(func(d *volume.Definition) { d.MemoryMiB *= 2 })
	if _, err := p.renew(ctx, pair.Receiving); err != nil {
		t.Error(err)
	}
	if (<-p.calls)(d); d.Over() {
		t.Error("a process ends in another role than those that may")
	}
}
