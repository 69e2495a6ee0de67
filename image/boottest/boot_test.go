// Package boottest boots the built image in QEMU: single hosts, pairs, updates and guests.
package boottest

import (
	"bytes"
	"net/http"
	"path"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/tier"
)

// nestedCore is the core of a host of image/nested in a test that isn't parallel.
const nestedCore = 1

// start builds the image and makes a lab, or skips the test with the reason.
func start(t *testing.T) *lab.Lab {
	t.Helper()
	emulated.NeedTools(t, emulated.QEMU, "mke2fs")
	b, err := disk.NewLabBuilder(".")
	if err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	img, err := b.Build(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("image ready after %v (cached: %v)", time.Since(begin).Round(time.Millisecond), img.Cached)
	l, err := lab.New(t.TempDir(), img)
	if err != nil {
		t.Fatal(err)
	}
	l.Report = func(line string) { t.Error(line) }
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

// startBeside is start for a test with a single host, which shares this computer with another such test.
func startBeside(t *testing.T) *lab.Lab {
	t.Helper()
	t.Parallel()
	core := emulated.TakeCore(t)
	l := start(t)
	l.Core = core
	return l
}

func boot(t *testing.T, l *lab.Lab, cfg lab.HostConfig) *lab.Host {
	t.Helper()
	h, err := l.NewHost(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Boot(); err != nil {
		t.Fatal(err)
	}
	return h
}

func waitPage(t *testing.T, h *lab.Host) []byte {
	t.Helper()
	ctx, cancel := progress.Context(t.Context(), h.Watch)
	defer cancel()
	begin := time.Now()
	page, err := h.WaitPage(ctx)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("host %s shows its page after %v", h.Name(), time.Since(begin).Round(100*time.Millisecond))
	return page
}

func TestDirectBoot(t *testing.T) {
	tier.In(t, "ci")
	l := startBeside(t)
	h := testPage(t, l, lab.HostConfig{
		Name: "direct", Number: 11, Extra: looseNIC("second", "52:54:00:d2:e7:02"),
		Perm: map[string][]byte{"duet/host.json": []byte(`{"token": "t", "bond": {"nics": ["52:54:00:d2:e7:02"]},
			"static": {"address6": "2001:db8::11/64"}}`)},
	})
	waitConsole(t, h, `https://\[2001:db8::11\]:7443`)
	waitLog(t, h, `netcfg: .*br0 on eth0 and eth1 `) // what programs print comes up to a second after the page
}

func TestUEFIBoot(t *testing.T) {
	tier.In(t, "ci")
	l := startBeside(t)
	clock := serveTime(t)
	perm := clock.perm()
	perm["ssl/gokrazy-web.pem"] = []byte("damaged") // a certificate that can't be used keeps nobody out
	h := testPage(t, l, lab.HostConfig{Name: "uefi", Number: 12, UEFI: true, Perm: perm, Extra: clock.late()})
	stop := advertise(t, l, "2001:db8:1::")
	defer stop()
	waitConsole(t, h, `https://\[2001:db8:1:[0-9a-f:]+\]:7443`)
	testLogs(t, l, h, clock)
}

func testPage(t *testing.T, l *lab.Lab, cfg lab.HostConfig) *lab.Host {
	t.Helper()
	h := boot(t, l, cfg)
	page := waitPage(t, h)
	for _, p := range l.Image.Packages {
		if !bytes.Contains(page, []byte(path.Base(p))) {
			t.Errorf("the page does not name %s", path.Base(p))
		}
	}
	ours := []byte(`<a href="https://` + h.IP() + `:7443/">`)
	if !bytes.Contains(page, ours) {
		t.Errorf("the page doesn't link to the host's own: %s", ours)
	}
	resp, err := h.Client().Get("http://" + h.IP() + "/")
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusUnauthorized || resp.TLS == nil {
		t.Errorf("without a password the page answers %d at %s, want %d by TLS", resp.StatusCode, resp.Request.URL, http.StatusUnauthorized)
	}
	return h
}
