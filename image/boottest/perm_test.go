package boottest

import (
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/tier"
)

// TestFullPerm fills /perm of a host and starts it again: all its programs must work, and say what is wrong.
func TestFullPerm(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 3})
	l := startBeside(t)
	h := newHostWith(t, l, "./testdata/fill", lab.HostConfig{Name: "full", Number: 21})
	waitConsole(t, h, `^ +token +[0-9a-z]{26}`)
	eventually(t, l, "logs are on the disk", func() bool { return onDisk(t, h, " 6 init hvd has started") })
	if err := h.Machine().Type("\n"); err != nil {
		t.Fatal(err)
	}
	waitConsole(t, h, `^/perm is full`)
	from := h.Machine().Console().Now()
	if err := h.Reset(t.Context()); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := progress.Context(t.Context(), l.Watch)
	defer cancel()
	for _, re := range []string{`Duet host `, `^ +token +[0-9a-z]{26}`, `^ +failed +/perm: 0 MiB of `} {
		if _, err := h.Machine().Wait(ctx, regexp.MustCompile(re), from); err != nil {
			t.Fatal(err)
		}
	}
	waitPage(t, h)
	s := screen{token: waitConsole(t, h, `^ +token +([0-9a-z]{26})`), fingerprint: waitConsole(t, h, `^ +fingerprint +([0-9a-f]{64})`)}
	c := s.client(t, l, h)
	eventually(t, l, "logs of both boots", func() bool { return countLogs(ctx, c, "init", "hvd has started") == 2 })
	if k, err := c.Clock(ctx); err != nil {
		t.Errorf("the clock: %+v, %v", k, err)
	}
}

// TestDamagedPerm destroys the journal of a host's /perm, so that it can't be written to any more. The host must still be
// the one that it was.
func TestDamagedPerm(t *testing.T) {
	tier.In(t, "hosts", tier.Cost{Cores: 1, Minutes: 2})
	l := startBeside(t)
	h, err := l.NewHost(t.Context(), lab.HostConfig{Name: "damaged", Number: 20, Perm: map[string][]byte{"duet/host.json": []byte(`{"name": "old", "token": "twenty-letters-or-so"}`)}})
	if err != nil {
		t.Fatal(err)
	}
	start := table(t, h).Start
	out, err := exec.Command("debugfs", "-R", "bmap <8> 0", h.Disk()+"?offset="+strconv.FormatInt(start, 10)).Output()
	if err != nil {
		t.Fatal(err)
	}
	block, err := strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
	if err != nil || block == 0 {
		t.Fatalf("the journal's first block: %q, %v", out, err)
	}
	f, err := os.OpenFile(h.Disk(), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, 4096), start+block*4096); err != nil {
		t.Fatal(err)
	}
	if err := h.Boot(); err != nil {
		t.Fatal(err)
	}
	waitConsole(t, h, `duet: /perm can't be used: .* The host goes on with a copy of its files in memory`)
	waitConsole(t, h, `^Duet host old, version `)
	waitConsole(t, h, `^ +warning +/perm: in memory: `)
	waitPage(t, h) // with the password that is on the disk
}

// testRestore has a host of a pair die for good. A fresh one that gets its backup must be that host: for its partner, and
// for people. c has the token and the key of the dead one.
func testRestore(t *testing.T, l *lab.Lab, h *lab.Host, c *api.Client, inSession func()) {
	t.Helper()
	ctx, cancel := progress.Context(t.Context(), l.Watch)
	defer cancel()
	before, err := c.Host(ctx)
	if err != nil {
		t.Fatal(err)
	}
	archive, err := c.Backup(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Restore(ctx, archive); err == nil || !strings.Contains(err.Error(), "in session with its partner") {
		t.Errorf("a host that is in use is restored: %v", err)
	}
	if err := errors.Join(h.Kill(), h.Reflash(ctx, nil), h.Boot()); err != nil {
		t.Fatal(err)
	}
	fresh := readScreen(t, h)
	if fresh.name == before.Name {
		t.Fatalf("the fresh host is %s as well", fresh.name)
	}
	if r, err := fresh.client(t, l, h).Restore(ctx, archive); err != nil || r.Host != before.Name {
		t.Fatalf("%+v, %v", r, err)
	}
	waitConsole(t, h, `duet: this host is restored from a backup`)
	inSession()
	if after, err := c.Host(ctx); err != nil || after.Key != before.Key || after.Peer != before.Peer {
		t.Errorf("the host is now %+v, %v", after, err)
	}
}
