package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// extended opens a volume whose hosts both read version 6.
func extended(t *testing.T, b Blocks) *Volume {
	t.Helper()
	v := open(t, b)
	v.AllowExtents(func() bool { return true })
	return v
}

// shuffled is a stream of disks in memory, with its clusters in any order.
type shuffled struct {
	head stream.Header
	runs []stream.Run
	end  error
}

func sourceOf(d Definition, variables string, disks ...[]byte) *shuffled {
	s := &shuffled{head: stream.Header{VM: d.Name, Variables: []byte(variables)}, end: io.EOF}
	for i, data := range disks {
		s.head.Disks = append(s.head.Disks, stream.Disk{Name: d.Disks[i].Name, Size: uint64(len(data))})
		for at := 0; at < len(data); at += stream.Cluster {
			p := data[at:min(len(data), at+stream.Cluster)]
			r := stream.Run{Disk: i, Offset: uint64(at), Length: len(p), Early: true}
			if !isZero(p) {
				r.Data = p
			}
			s.runs = append(s.runs, r)
		}
	}
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(s.runs), func(i, j int) { s.runs[i], s.runs[j] = s.runs[j], s.runs[i] })
	return s
}

func (s *shuffled) Header() *stream.Header { return &s.head }
func (s *shuffled) Close() error           { return nil }

func (s *shuffled) Next(context.Context) (r stream.Run, err error) {
	if len(s.runs) == 0 {
		return r, s.end
	}
	r, s.runs = s.runs[0], s.runs[1:]
	return r, nil
}

// sparse is n bytes with a text at both ends.
func sparse(text string, n int) []byte {
	p := make([]byte, n)
	copy(p, text)
	copy(p[n-len(text):], text)
	return p
}

func dropDraft(ctx context.Context, v *Volume, d Draft) error {
	d, err := v.Claim(ctx, d, "cleaner")
	if err != nil {
		return err
	}
	return v.Drop(ctx, v.b, d)
}

// build takes a draft through all its steps, as a host does.
func build(ctx context.Context, v *Volume, g Goal, from stream.Source) error {
	if c, ok := g.(*Copy); ok {
		_, bs := v.b.Capacity()
		c.Arbiter = func(Definition) ([]byte, error) { return make([]byte, bs), nil }
	}
	d, err := v.Reserve(ctx, NewDraft("a", "test", "db"), g)
	if err == nil {
		err = d.Zero(ctx, v.b, nil)
	}
	if err == nil && from != nil {
		err = d.Fill(ctx, v.b, from)
	}
	if err == nil {
		err = v.Commit(ctx, d, g)
	}
	if err != nil {
		return err
	}
	if has, err := v.HasDraft(ctx, d); !has {
		return err
	}
	return dropDraft(ctx, v, d)
}

func free(t *testing.T, v *Volume) uint64 {
	t.Helper()
	h, err := Inspect(t.Context(), v.b)
	must(t, err)
	if h.Damaged() || h.Err != nil {
		t.Fatalf("damage: %+v, %v", h.Pieces, h.Err)
	}
	return h.Free
}

// describe is all that users can see on a volume.
func describe(t *testing.T, v *Volume) map[string]string {
	t.Helper()
	c, err := v.Contents(t.Context())
	must(t, err)
	all := map[string]string{}
	add := func(name string, d Definition, disks []*DiskIO, x *Extras, err error) {
		if errors.Is(err, ErrNotReady) {
			all[name] = "not ready"
			return
		}
		must(t, err)
		variables, err := x.Variables(t.Context())
		must(t, err)
		all[name] = fmt.Sprint(d.MemoryMiB, " ", string(variables))
		for _, k := range disks {
			p := make([]byte, k.Sectors()*SectorSize)
			must(t, k.Read(t.Context(), 0, p))
			var texts [][]byte
			for block := range slices.Chunk(p, 4096) {
				if !isZero(block) {
					texts = append(texts, bytes.Trim(block, "\x00"))
				}
			}
			all[name] += fmt.Sprintf(" %d:%.40s", len(p)>>10, bytes.Join(texts, []byte("/")))
		}
	}
	for _, d := range c.VMs {
		s, err := v.ShareOf(t.Context(), d.Name)
		must(t, err)
		disks, x, err := s.Open(v.b)
		add(d.Name, d, disks, x, err)
	}
	for _, s := range c.Snapshots {
		disks, x, err := s.Open(v.b)
		add(s.Definition.Name+"@"+s.Name, s.Definition, disks, x, err)
	}
	return all
}

// restored has VM db with firmware and two disks, in space that held secrets.
func restored(t *testing.T) (*Memory, Definition) {
	t.Helper()
	m := newMemory(t, 4096)
	secrets(t, m)
	d := vm("db", 1)
	d.Boot, d.Disks = BootFirmware, append(d.Disks, DiskDef{Name: "data", SizeBytes: 68<<10 + 1<<20})
	c := &Copy{Definition: d}
	must(t, build(t.Context(), extended(t, m.Session("x")), c, version(d, "1")))
	return m, c.Definition
}

func version(d Definition, n string) *shuffled {
	return sourceOf(d, "v"+n, sparse("r"+n, 1<<20), sparse("d"+n, 68<<10+1<<20))
}

// TestDeathAtEveryStep cuts the power at each write of each job. The other host then finds what
// there was or what was meant, and dropping the draft leaves no space taken.
func TestDeathAtEveryStep(t *testing.T) {
	const first, second = "512 v1 1024:r1/r1 1092:d1/d1", "512 v2 1024:r2/r2 1092:d2/d2"
	ctx := t.Context()
	plain, db := restored(t)
	snapped := plain.clone()
	must(t, build(ctx, extended(t, snapped.Session("x")), &Copy{Definition: db, Snapshot: &Snapshot{Name: "s"}}, version(db, "2")))
	type state = map[string]string
	renamed := db
	renamed.Name = "new"
	for _, c := range []struct {
		name  string
		base  *Memory
		do    func(v *Volume) error
		after state
		takes int // MiB
	}{
		{"snapshot", plain, func(v *Volume) error {
			return build(ctx, v, &Copy{Definition: db, Snapshot: &Snapshot{Name: "s"}}, version(db, "2"))
		}, state{"db": first, "db@s": second}, 6},
		{"restore", plain, func(v *Volume) error {
			return build(ctx, v, &Copy{Definition: renamed}, version(db, "2"))
		}, state{"db": first, "new": second}, 6},
		{"replace", plain, func(v *Volume) error {
			return build(ctx, v, &Copy{Definition: db, Replaces: db.UUID}, version(db, "2"))
		}, state{"db": second}, 0},
		{"rollback", snapped, func(v *Volume) error {
			return build(ctx, v, &Copy{Definition: db, Replaces: db.UUID}, version(db, "2"))
		}, state{"db": second, "db@s": second}, 0},
		{"growth into a second extent", plain, func(v *Volume) error {
			return build(ctx, v, Growth{db, "root", 2 << 20}, nil)
		}, state{"db": "512 v1 2048:r1/r1 1092:d1/d1"}, 1},
		{"growth in place", plain, func(v *Volume) error {
			return build(ctx, v, Growth{db, "data", 3 << 20}, nil)
		}, state{"db": "512 v1 1024:r1/r1 3072:d1/d1"}, 1},
		{"deletion of a snapshot", snapped, func(v *Volume) error {
			d, err := v.DeleteSnapshot(ctx, db, "s", NewDraft("a", "", ""))
			if err != nil {
				return err
			}
			return dropDraft(ctx, v, d)
		}, state{"db": first}, -6},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := extended(t, c.base.Session("x"))
			before, room, seen := describe(t, v), free(t, v), map[bool]int{}
			deaths(t, c.base, c.do, func(n int, done bool, v *Volume) {
				now := describe(t, v)
				happened := maps.Equal(now, c.after)
				if seen[happened]++; !happened && (done || !maps.Equal(now, before)) {
					t.Fatalf("death at write %d: %q", n, now)
				}
				list, err := v.Contents(ctx)
				must(t, err)
				for _, d := range list.Drafts {
					must(t, dropDraft(ctx, v, d))
				}
				must(t, v.Repair(ctx))
				want := int(room)
				if happened {
					want -= c.takes << 20
				}
				if got := free(t, v); int(got) != want || !maps.Equal(describe(t, v), now) {
					t.Fatalf("death at write %d, then cleaned up: %d bytes free, want %d; %q", n, got, want, describe(t, v))
				}
			})
			if seen[true] < 2 || seen[false] < 2 {
				t.Errorf("outcomes: %v", seen)
			}
		})
	}
}

// deaths is cuts on a thin volume, for a job that writes from several goroutines.
func deaths(t *testing.T, base *Memory, do func(v *Volume) error, after func(n int, done bool, v *Volume)) {
	t.Helper()
	for n, done := 1, false; !done; n++ {
		m := base.clone()
		s := m.Session("a")
		v := extended(t, &thinSession{MemorySession: s})
		crashAt(s, n, n%2 == 0)
		var mu sync.Mutex
		fault := s.Fault
		s.Fault = func(op Op, lba uint64, blocks int) Fault {
			mu.Lock()
			defer mu.Unlock()
			return fault(op, lba, blocks)
		}
		err := do(v)
		if done = err == nil; !done && !errors.Is(err, errPowerCut) {
			t.Fatal(err)
		}
		m.Crash(func(lba uint64) bool { return (lba+uint64(n))%3 != 0 })
		w := extended(t, &thinSession{MemorySession: m.Session("b")})
		w.steal = 2 * time.Millisecond
		after(n, done, w)
	}
}

func TestSnapshotsFollowTheirVM(t *testing.T) {
	ctx := t.Context()
	m, db := restored(t)
	s := &thinSession{MemorySession: m.Session("a")}
	v := extended(t, s)
	room := free(t, v)
	take := func(name string) error {
		return build(ctx, v, &Copy{Definition: db, Snapshot: &Snapshot{Name: name}}, version(db, "2"))
	}
	must(t, take("s"))
	if again, bad := take("s"), take("S 1"); !errors.Is(again, ErrExists) || !errors.Is(bad, ErrName) {
		t.Errorf("the same name: %v; no name: %v", again, bad)
	}
	must(t, v.Rename(ctx, "db", "", "sql"))
	if got := describe(t, v); len(got) != 2 || got["sql@s"] == "" {
		t.Errorf("after a rename: %q", got)
	}
	must(t, v.Delete(ctx, "sql", ""))
	if got := describe(t, v); len(got) != 0 || free(t, v) != room+6<<20 || slotVersion(t, v) != 1 || s.taken*4096 != 9<<20 {
		t.Errorf("after the VM's deletion: %q, version %d, %d blocks unmapped", got, slotVersion(t, v), s.taken)
	}
}

// TestDraftsRace changes the volume between Reserve and Commit.
func TestDraftsRace(t *testing.T) {
	ctx := t.Context()
	m, db := restored(t)
	v := extended(t, m.Session("a"))
	want := func(what string, err, is error) {
		t.Helper()
		if !errors.Is(err, is) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v, want %v", what, err, is)
		}
	}
	growth := Growth{db, "data", 2 << 20}
	d, err := v.Reserve(ctx, NewDraft("a", "grow", "db"), growth)
	must(t, err)
	want("deletion of a VM that grows", v.Delete(ctx, "db", ""), ErrDrafted)
	want("deletion of a disk that grows", v.RemoveDisk(ctx, db, "data"), ErrDrafted)
	want("second growth", v.CanReserve(ctx, NewDraft("b", "grow", "db"), growth), ErrDrafted)
	want("rollback", v.CanReserve(ctx, NewDraft("b", "rollback", "db"), &Copy{Definition: db, Replaces: db.UUID}), ErrDrafted)
	claimed, err := v.Claim(ctx, d, "b")
	must(t, err)
	want("commit of a claimed draft", v.Commit(ctx, d, growth), ErrDraftLost)
	want("second claim", dropDraft(ctx, v, d), ErrDraftLost)
	must(t, v.Drop(ctx, v.b, claimed))

	must(t, build(ctx, v, &Copy{Definition: db, Snapshot: &Snapshot{Name: "s"}}, version(db, "2")))
	s, err := v.Snapshot(ctx, db, "s")
	must(t, err)
	back := &Copy{Definition: db, Replaces: db.UUID, From: s.ID}
	d, err = v.Reserve(ctx, NewDraft("a", "rollback", "db"), back)
	must(t, err)
	want("stream with another size", d.Fill(ctx, v.b, sourceOf(db, "", make([]byte, 2<<20), make([]byte, 1<<20))), ErrChanged)
	broken := version(db, "3")
	broken.end = stream.ErrInterrupted
	want("broken stream", d.Fill(ctx, v.b, broken), stream.ErrInterrupted)
	outside := version(db, "3")
	outside.runs[0] = stream.Run{Offset: 1 << 20, Length: 512, Data: make([]byte, 512)}
	want("run behind its disk", d.Fill(ctx, v.b, outside), stream.ErrFormat)
	_, err = v.DeleteSnapshot(ctx, db, "s", NewDraft("a", "", ""))
	must(t, err)
	want("rollback to a deleted snapshot", v.Commit(ctx, d, back), ErrNotFound)
}

func TestIdentityOfCopies(t *testing.T) {
	ctx := t.Context()
	v := extended(t, newMemory(t, 4096).Session("a"))
	db := vm("db", 1)
	db.UUID, db.MAC, db.CID, db.Slot = "0f0e0d0c-0b0a-4908-8706-050403020100", "02:00:00:00:00:01", 77, 9
	db.MoreNICs, db.Start = []NICDef{{MAC: "02:00:00:00:00:02"}}, &Start{After: []string{"dns"}}
	as := func(name string, c Copy) Definition {
		t.Helper()
		c.Definition = db
		c.Definition.Name = name
		must(t, build(ctx, v, &c, nil))
		return c.Definition
	}
	shares := func(d Definition) []bool {
		return []bool{d.UUID == db.UUID, d.MAC == db.MAC, d.MoreNICs[0].MAC == db.MoreNICs[0].MAC, d.CID == db.CID}
	}
	if d := as("clone", Copy{Clone: true}); slices.Contains(shares(d), true) {
		t.Errorf("a clone: %+v", d)
	}
	if d := as("db", Copy{}); slices.Contains(shares(d), false) || d.Start == nil {
		t.Errorf("a restore that waits for a VM which is yet to come: %+v", d)
	}
	beside := as("dns", Copy{})
	if slices.Contains(shares(beside), true) || beside.Start != nil {
		t.Errorf("a restore beside the original, which would wait for itself: %+v", beside)
	}
	must(t, v.Modify(ctx, "dns", func(d *Definition) { d.Unprotected = true }))
	if d := as("dns", Copy{Replaces: beside.UUID}); d.UUID != beside.UUID || d.Slot != beside.Slot || !d.Unprotected {
		t.Errorf("in the place of another VM: %+v", d)
	}
}

// TestFillIsDurableInWindows: the target loses its cache while a stream of several windows comes.
func TestFillIsDurableInWindows(t *testing.T) {
	ctx := t.Context()
	m := newMemory(t, 4096)
	s := m.Session("a")
	v := extended(t, &byTarget{MemorySession: s})
	c := &Copy{Definition: vm("db", 40), Arbiter: func(Definition) ([]byte, error) { return make([]byte, 4096), nil }}
	d, err := v.Reserve(ctx, NewDraft("a", "restore", "db"), c)
	must(t, err)
	most, syncs := 0, 0
	s.Fault = func(op Op, _ uint64, _ int) Fault {
		if op == OpSync {
			most = max(most, len(m.unsynced)*4096)
			if syncs++; syncs == 2 {
				m.Crash(nil)
			}
		}
		return Fault{}
	}
	data := make([]byte, 40<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	must(t, d.Fill(ctx, v.b, sourceOf(c.Definition, "", data)))
	m.Crash(nil)
	must(t, v.Commit(ctx, d, c))
	if !bytes.Equal(read(t, v, "db", "root"), data) || most > fillPart+stream.MaxRun {
		t.Errorf("the disk differs, or %d bytes were flushed at once", most)
	}
}
