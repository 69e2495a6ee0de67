package boottest

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/updates"
)

// updated is a host that takes updates: it boots by firmware and boot loader from its disk.
type updated struct {
	*lab.Host
	client *api.Client
}

func newUpdated(t *testing.T, l *lab.Lab, name string, number int, extra ...string) *updated {
	t.Helper()
	const token = "the token of a test's host"
	h := boot(t, l, lab.HostConfig{
		Name: name, Number: number, UEFI: true, MemoryMiB: 1024, Perm: hostJSON(t, hostcfg.Config{Name: name, Token: token}), Extra: extra,
	})
	return &updated{h, api.Dial(api.Config{Address: h.IP(), Token: token, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return l.Net.Dial(ctx, address)
	}})}
}

// until waits until the host says something of its updates, and returns it.
func (u *updated) until(t *testing.T, what string, is func(api.Update) bool) (state api.Update) {
	t.Helper()
	begin := time.Now()
	err := progress.Until(t.Context(), 300*time.Millisecond, u.Watch, what, func(ctx context.Context) (bool, string) {
		var err error
		state, err = u.client.Update(ctx)
		return err == nil && is(state), fmt.Sprintf("%+v, %v", state, err)
	})
	if err != nil {
		t.Fatalf("%v\n%s\n%s", err, u.Log().Tail(), u.Machine().Console().Tail())
	}
	t.Logf("%s after %v: %s", what, time.Since(begin).Round(time.Second), state.Last)
	return state
}

func (u *updated) send(t *testing.T, b []byte) (api.Update, error) {
	t.Helper()
	// On a busy computer the lab's TCP takes each pause for a loss, and sends 100 KB a second.
	ctx, cancel := progress.ContextFor(t.Context(), u.Watch, time.Hour)
	defer cancel()
	return u.client.SendUpdate(ctx, bytes.NewReader(b), int64(len(b)), false)
}

func (u *updated) try(t *testing.T, b []byte) {
	t.Helper()
	if s, err := u.send(t, b); err != nil || s.Phase != api.UpdateStaged {
		t.Fatalf("%+v, %v", s, err)
	}
	if _, err := u.client.TryUpdate(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// TestUpdate offers a host bundles that it must refuse, then a release that panics, from which it must come back by itself,
// and then a good one, which must become the default.
func TestUpdate(t *testing.T) {
	tier.In(t, "hosts", tier.Cost{Cores: 1, Minutes: 8})
	l := startBeside(t)
	make := func(o updates.Options) []byte {
		t.Helper()
		b, err := updates.Bundle(l.Image, o)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	u := newUpdated(t, l, "updated", 19)
	u.until(t, "the host answers", func(s api.Update) bool { return s.Slot == "a" && s.Phase == api.UpdateIdle && s.Trouble == "" })
	good := make(updates.Options{Version: "0.2.0"})
	// A host needs no more than the beginning to refuse what it is told not to take.
	beginning := func(o updates.Options) []byte { return make(o)[:64<<10] }
	changed := bytes.Clone(good[:12<<20])
	changed[1<<20] ^= 1
	for want, b := range map[string][]byte{
		"changed: boot.img isn't what the manifest says": changed,
		"wrong signature: ":                             beginning(updates.Options{Version: "0.2.0", Key: ed25519.NewKeyFromSeed(bytes.Repeat([]byte{7}, 32))}),
		`wrong machine type: it is for "toaster"`:       beginning(updates.Options{Version: "0.2.0", Machine: "toaster"}),
		"it is no bundle, or changed: no manifest.json": []byte("something else"),
	} {
		if s, err := u.send(t, b); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%+v, %v; want %s", s, err, want)
		}
	}

	u.try(t, make(updates.Options{Version: "0.2.0-bad", Rootless: true}))
	s := u.until(t, "the host is back from a release that panics", func(s api.Update) bool { return s.Failed && s.Slot == "a" })
	if !strings.HasPrefix(s.Last, "Duet 0.2.0-bad: bad try 1 of 3: ") || !s.Again {
		t.Errorf("%+v", s)
	}

	u.try(t, good)
	u.until(t, "the next release is on trial", func(s api.Update) bool { return s.Phase == api.UpdateTrial && s.Slot == "b" })
	s = u.until(t, "it is good", func(s api.Update) bool { return s.Phase == api.UpdateIdle })
	if s.Slot != "b" || s.Failed || s.Last != "Duet 0.2.0 is good, and the default from now on" {
		t.Errorf("%+v", s)
	}
	r := rand.New(rand.NewPCG(1, 2))
	for range 2 {
		u.cut(t, r, good, false)
	}
}
