package witness

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/tier"
)

var (
	ours  = core.ID{1}
	disks = [2]core.ID{{0xa}, {0xb}}
)

func connect(t *testing.T, w hostcfg.Witness) (hosts [2]*Client) {
	for i, name := range []string{"a", "b"} {
		hosts[i] = Open(w, name, ours)
		t.Cleanup(func() { hosts[i].Close() })
	}
	return hosts
}

// persistently repeats a call that fails, as the mirror does.
func persistently[T any](t *testing.T, call func(context.Context) (T, error)) (v T) {
	t.Helper()
	var err error
	for range 20 {
		if v, err = call(t.Context()); err == nil {
			return v
		}
		t.Log(err)
	}
	t.Error(err)
	return v
}

func claim(t *testing.T, c *Client, voter core.ID, host int, term uint64) bool {
	t.Helper()
	return persistently(t, func(ctx context.Context) (bool, error) {
		return c.Claim(ctx, core.Claim{Disk: disks[host], Voter: voter, Term: term})
	})
}

func both[T any](f func(host int) T) (results [2]T) {
	var wg sync.WaitGroup
	for host := range results {
		wg.Go(func() { results[host] = f(host) })
	}
	wg.Wait()
	return results
}

// race has both hosts find a blank witness at once, and then claim each term at once.
func race(t *testing.T, hosts [2]*Client, terms uint64) {
	first := both(func(host int) core.Witness { return persistently(t, hosts[host].Poll) })
	id := first[0].ID
	if first[0] != first[1] || id == (core.ID{}) || first[0].Term != 0 {
		t.Fatalf("the hosts see %x", first)
	}
	for term := uint64(1); term <= terms; term++ {
		won := both(func(host int) bool { return claim(t, hosts[host], id, host, term) })
		if won[0] == won[1] {
			t.Fatalf("the winners of term %d: %v", term, won)
		}
		if again := both(func(host int) bool { return claim(t, hosts[host], id, host, term) }); again != won {
			t.Fatalf("term %d: first %v, then %v", term, won, again)
		}
		both(func(host int) core.Witness { return persistently(t, hosts[host].Poll) })
	}
}

// restarts checks that a grant survives, also one whose first swap was never flushed.
func restarts(t *testing.T, r *rig) {
	hosts := connect(t, r.Witness)
	id := persistently(t, hosts[0].Poll).ID
	for term := uint64(1); term <= 2; term++ {
		want := core.Witness{ID: id, Disk: disks[0], Term: term}
		if term == 2 {
			r.write(record{want, ours}.encode(api.WitnessBlockBytes), 0)
			persistently(t, hosts[0].Poll)
		}
		if !claim(t, hosts[0], id, 0, term) {
			t.Fatalf("term %d is refused", term)
		}
		r.restart(false)
		if claim(t, hosts[1], id, 1, term) || persistently(t, hosts[1].Poll) != want {
			t.Fatalf("a power cut has undone the grant of term %d", term)
		}
	}
	r.restart(true)
	if claim(t, hosts[0], id, 0, 3) {
		t.Error("a blank witness grants")
	}
	if w := persistently(t, hosts[0].Poll); w.ID == id || w.Term != 0 || claim(t, hosts[1], id, 1, 3) || !claim(t, hosts[1], w.ID, 1, 3) {
		t.Errorf("a reinstalled witness is %x, and was %x", w, id)
	}
}

// loseAnswer has the answer to a swap lost by lose.
func loseAnswer(t *testing.T, r *rig, lose func()) {
	hosts := connect(t, r.Witness)
	id := persistently(t, hosts[0].Poll).ID
	before := r.accepted.Load()
	if persistently(t, hosts[0].Poll); !claim(t, hosts[0], id, 0, 1) || r.accepted.Load() != before {
		t.Error("the connection isn't kept")
	}
	lose()
	if !claim(t, hosts[0], id, 0, 2) || r.accepted.Load() == before {
		t.Error("the claim is refused, or no answer was lost")
	}
	if r.restart(false); claim(t, hosts[1], id, 1, 2) {
		t.Error("both have the term")
	}
}

// hangPoll returns when a Poll waits for an answer that doesn't come. stop ends it by its context.
func hangPoll(t *testing.T, r *rig, c *Client) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error)
	r.hold.Store(true)
	go func() { _, err := c.Poll(ctx); result <- err }()
	<-r.held
	return func() {
		if cancel(); <-result == nil {
			t.Error("a Poll without an answer succeeds")
		}
	}
}

// foreign checks that data is an error, and is overwritten only by Prepare with erase.
func foreign(t *testing.T, r *rig, data []byte, at int64, want string) {
	t.Helper()
	ctx, c := t.Context(), Open(r.Witness, "a", ours)
	defer c.Close()
	r.write(make([]byte, 512), 0)
	r.write(data, at)
	_, polled := c.Poll(ctx)
	for _, err := range []error{polled, Prepare(ctx, r.Witness, "a", ours, false)} {
		if !errors.Is(err, ErrHoldsData) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%v, want %q", err, want)
		}
	}
	if granted, _ := c.Claim(ctx, core.Claim{Disk: disks[0], Voter: core.ID{7}, Term: 1}); granted {
		t.Error("it grants")
	}
	must(t, Prepare(ctx, r.Witness, "a", ours, true))
	id := persistently(t, c.Poll).ID
	claim(t, c, id, 0, 5)
	must(t, Prepare(ctx, r.Witness, "b", ours, true))
	if w := persistently(t, c.Poll); w != (core.Witness{ID: id, Disk: disks[0], Term: 5}) {
		t.Errorf("after a second Prepare: %x", w)
	}
}

func foreignRecords(t *testing.T, r *rig) {
	foreign(t, r, record{core.Witness{ID: core.ID{7}}, core.ID{2}}.encode(512), 0, "another volume, 02000")
	foreign(t, r, append(record{core.Witness{ID: core.ID{7}}, ours}.encode(512)[:508], 1), 0, "damaged")
}

func TestLUN(t *testing.T) {
	tier.In(t, "slow")
	t.Run("race", func(t *testing.T) { race(t, connect(t, startLUN(t, 1<<20, 4096).Witness), 30) })
	t.Run("restarts", func(t *testing.T) { restarts(t, &startLUN(t, 1<<20, 512).rig) })
	t.Run("lost answer", func(t *testing.T) {
		r := startLUN(t, 1<<20, 512)
		loseAnswer(t, &r.rig, func() { r.loseSwap.Store(true) })
	})
	t.Run("hung", func(t *testing.T) {
		r := startLUN(t, 1<<20, 512)
		c := connect(t, r.Witness)[0]
		persistently(t, c.Poll)
		hangPoll(t, &r.rig, c)()
		r.restart(false)
		if id := persistently(t, c.Poll).ID; !claim(t, c, id, 0, 1) {
			t.Error("the witness that has returned refuses")
		}
	})
	t.Run("foreign", func(t *testing.T) {
		r := startLUN(t, 8<<20, 512)
		foreignRecords(t, &r.rig)
		foreign(t, &r.rig, []byte("\x53\xef"), 1080, "ext4")
		foreign(t, &r.rig, []byte("data"), 8<<20-4, "unknown data")
		if all, err := os.ReadFile(r.file); err != nil || !blank(all[512:]) {
			t.Errorf("the signatures are left: %v", err)
		}
	})
	t.Run("volume", besideVolume)
	t.Run("unregistered", unregistered)
}

// unregistered has another initiator remove a host's registration just before the host's claim.
func unregistered(t *testing.T) {
	ctx, r := t.Context(), startLUN(t, 1<<20, 512)
	c := connect(t, r.Witness)[0]
	id := persistently(t, c.Poll).ID
	s, err := iscsi.Dial(ctx, nexus.Config(*r.LUN, nexus.Initiator("c"), nexus.ISID(nexus.Daemon)))
	must(t, err)
	defer s.Close()
	must(t, s.Join(ctx))
	must(t, s.Fence(ctx, iscsi.Port{Initiator: nexus.Initiator("a"), ISID: nexus.ISID(voterPort)}))
	if granted, err := c.Claim(ctx, core.Claim{Disk: disks[0], Voter: id, Term: 1}); !granted {
		t.Errorf("no vote: %v", err)
	}
}

// besideVolume names a daemon's volume as the witness.
func besideVolume(t *testing.T) {
	ctx, r := t.Context(), startLUN(t, 64<<20, 512)
	s, err := iscsi.Dial(ctx, nexus.Config(*r.LUN, nexus.Initiator("a"), nexus.ISID(nexus.Daemon)))
	must(t, err)
	defer s.Close()
	must(t, volume.Format(ctx, s))
	for _, superblock := range []string{"DUETVOL\x00", "damaged!"} {
		r.write([]byte(superblock), 1<<20)
		err := Prepare(ctx, r.Witness, "a", ours, true)
		if err == nil || errors.Is(err, ErrHoldsData) || !strings.Contains(err.Error(), "never erased") {
			t.Errorf("%q: %v", superblock, err)
		}
	}
	if list, _, err := s.Registrations(ctx); len(list) > 0 || err != nil || s.Logins() != 1 {
		t.Errorf("the volume was disturbed: %v, %v, %d logins", list, err, s.Logins())
	}
	v, err := volume.Open(ctx, s)
	must(t, err)
	must(t, volume.Move{
		From: v, To: volume.NewMemory(64<<20/512, 512).Session("a"),
		Idle: func(context.Context, *volume.Volume) error { return nil }, Progress: func(bool, int64, int64) {},
	}.Run(ctx))
	if err := Prepare(ctx, r.Witness, "a", ours, false); !errors.Is(err, ErrHoldsData) || !strings.Contains(err.Error(), "moved") {
		t.Errorf("a volume that was moved: %v", err)
	}
	must(t, Prepare(ctx, r.Witness, "a", ours, true))
}

func TestProgram(t *testing.T) {
	tier.In(t, "slow")
	duet := buildDuet(t)
	t.Run("race", func(t *testing.T) { race(t, connect(t, startProgram(t, duet).Witness), 30) })
	t.Run("restarts", func(t *testing.T) { restarts(t, startProgram(t, duet)) })
	t.Run("foreign", func(t *testing.T) { foreignRecords(t, startProgram(t, duet)) })
	t.Run("lost answer", func(t *testing.T) {
		r := startProgram(t, duet)
		loseAnswer(t, r, func() { r.lose.Store(true) })
	})
	t.Run("hung", func(t *testing.T) {
		r := startProgram(t, duet)
		c := connect(t, r.Witness)[0]
		id := persistently(t, c.Poll).ID
		defer hangPoll(t, r, c)()
		if granted, err := c.Claim(t.Context(), core.Claim{Disk: disks[0], Voter: id, Term: 1}); !granted {
			t.Errorf("beside a Poll that hangs: %v", err)
		}
	})
	t.Run("codes", func(t *testing.T) { codes(t, startProgram(t, duet).Witness) })
}

func TestWitnessThatCantWrite(t *testing.T) {
	code := api.NewWitnessCode()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			http.Error(w, "read-only file system", http.StatusInternalServerError)
			return
		}
		w.Write(record{core.Witness{ID: core.ID{7}}, ours}.encode(api.WitnessBlockBytes))
	}))
	var err error
	server.TLS, err = api.WitnessTLS(code, true)
	must(t, err)
	server.StartTLS()
	defer server.Close()
	c := connect(t, hostcfg.Witness{Address: server.Listener.Addr().String(), Code: code})[0]
	for range 2 { // it isn't trusted until the next probe is due
		if _, err := c.Poll(t.Context()); err == nil || !strings.Contains(err.Error(), "can't store a vote: it answers 500: read-only") {
			t.Error(err)
		}
	}
}

func codes(t *testing.T, w hostcfg.Witness) {
	for code, want := range map[string]string{
		strings.ToLower(w.Code): "", strings.ReplaceAll(w.Code, "-", ""): "",
		" " + strings.NewReplacer("-", " ", "0", "o", "1", "l").Replace(w.Code) + "\n": "",
		w.Code[1:]: "24 letters", w.Code[:9] + "?" + w.Code[9:28]: "24 letters", api.NewWitnessCode(): "the code is wrong",
	} {
		err := Prepare(t.Context(), hostcfg.Witness{Address: w.Address, Code: code}, "a", ours, false)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", code, err, want)
		}
	}
	// A host with another code that doesn't check the witness's key.
	r := newRemote(w.Address, api.NewWitnessCode(), ours)
	r.transport.TLSClientConfig.VerifyConnection = nil
	if _, err := r.read(t.Context()); err == nil {
		t.Error("the witness answers a host without its code")
	}
	if r.transport.Proxy != nil {
		t.Error("it uses a proxy")
	}
}

func FuzzRecord(f *testing.F) {
	f.Add(record{core.Witness{ID: core.ID{1}, Disk: core.ID{2}, Term: 3}, core.ID{4}}.encode(512), uint16(64*8))
	f.Add([]byte(magic), uint16(0))
	f.Fuzz(func(t *testing.T, b []byte, bit uint16) {
		r, ok := decode(b)
		if ok && !bytes.Equal(b, r.encode(len(b))) {
			t.Fatalf("%+v isn't what was decoded", r)
		}
		r.ID[0] |= 1
		b = r.encode(4096)
		if again, ok := decode(b); !ok || again != r {
			t.Fatalf("%+v comes back as %+v", r, again)
		}
		b[bit/8%4096] ^= 1 << (bit % 8)
		if _, ok := decode(b); ok {
			t.Fatalf("a flip of bit %d isn't found", bit)
		}
	})
}
