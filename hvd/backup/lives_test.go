package backup

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

var (
	livesFlag = flag.Int("lives", 4, "TestRandomLives: how many")
	lifeFlag  = flag.Uint64("life", 14, "TestRandomLives: the first seed")
)

// login is one user's connection to the destination. Its operations take time.
func (l *life) login(deletes bool, fault func(op string) error) Destination {
	pace, seed := time.Duration(1+l.random.IntN(8))*time.Millisecond, l.random.Uint64()
	var calls atomic.Uint64
	return &memory{disk: l.nas.disk, maxFile: l.nas.maxFile, before: func(op, _ string) error {
		time.Sleep(pace * time.Duration((seed+calls.Add(1))*0x9e3779b97f4a7c15>>61))
		if !deletes && (op == "remove" || op == "rmdir") {
			return fs.ErrPermission
		}
		return fault(op)
	}}
}

// capped refuses every download once some are made.
func capped(left *atomic.Int64, op string) error {
	return map[bool]error{true: fs.ErrPermission}[op == "read" && left.Add(-1) < 0]
}

// backUp begins a backup, and returns when that has opened the VM.
func (l *life) backUp() {
	ctx, cancel := context.WithCancelCause(l.Context())
	r, o := &run{cancel: cancel, ended: make(chan error, 1)}, l.options
	fault := []string{"none", "none", "none", "none", "death", "death", "error", "full", "interruption", "interruption", "cancel", "cap"}[l.random.IntN(12)]
	var left atomic.Int64
	left.Store(int64(1 + l.random.IntN(60)))
	var opened atomic.Bool
	dest := l.login(!l.addsOnly, func(op string) error {
		if fault == "cap" {
			return capped(&left, op)
		}
		if !opened.Load() || fault == "none" || op == "list" && fault != "death" || op == "read" && fault != "death" {
			return nil
		}
		if op != "list" && op != "read" {
			left.Add(-1)
		}
		switch n := left.Load(); {
		case n <= 0 && fault == "death", n == 0 && fault == "error":
			return ErrUnreachable
		case n <= 0 && fault == "full" && op != "remove" && op != "rmdir":
			return ErrFull
		case n == 0 && fault == "interruption":
			cancel(stream.ErrInterrupted)
		case n == 0 && fault == "cancel":
			cancel(context.Canceled)
		}
		return nil
	})
	o.UUID, o.Now, o.Full = l.uuid, l.date(), l.random.IntN(15) == 0
	if l.random.IntN(3) > 0 {
		o.Next = l.date().Add(time.Duration(1+l.random.IntN(10)) * 24 * time.Hour)
	}
	l.disturb()
	r.disturbed, l.running = fault != "none" || len(l.running) > 0, append(l.running, r)
	l.note("backup: at %v, fault %s at %d, full %v", l.date(), fault, left.Load(), o.Full)
	marks, views := make(chan string), make(chan func() (stream.Source, error))
	name := l.name
	go func() {
		m, err := Write(ctx, dest, name, func(_ context.Context, mark string) (stream.Source, error) {
			if opened.Swap(true) {
				return nil, errSecondOpen
			}
			marks <- mark
			return (<-views)()
		}, o)
		close(marks)
		if err == nil {
			l.note("done: %s on %q, level %d, since %q, %d files, %d bytes resumed", m.ID, m.Parent(), m.Level, m.Since, len(m.Files), m.ResumedBytes())
			l.mu.Lock()
			l.done[m.ID] = true
			l.counts["resumed"] += min(1, int(m.ResumedBytes()))
			l.counts["tracked"] += min(1, len(m.Since))
			l.mu.Unlock()
		} else {
			l.note("failed: %v", err)
		}
		cancel(nil)
		r.ended <- err
	}()
	if mark, ok := <-marks; ok {
		views <- l.view(ctx, mark)
	}
}

var errSecondOpen = errors.New("the first stream was of no use")

// work lets the guest write until the backups have ended, or for some steps.
func (l *life) work(steps int) {
	busy := l.random.IntN(4)
	for ; steps != 0 && (len(l.running) > 0 || steps > 0); steps-- {
		if l.random.IntN(8) < busy*busy {
			l.scribble()
		}
		time.Sleep(10 * time.Millisecond)
		l.running = slices.DeleteFunc(l.running, func(r *run) bool {
			if len(r.ended) == 0 {
				return false
			}
			if err := <-r.ended; err != nil && !r.disturbed && !errors.Is(err, errSecondOpen) {
				l.broken("a backup has failed without a fault: %v", err)
			}
			return true
		})
	}
}

func (l *life) step() {
	whileOff := func(what string, do func()) {
		l.stop()
		l.kill()
		l.disturb()
		l.note("%s", what)
		do()
	}
	switch k := l.random.IntN(50); {
	case k < 14:
		l.now = l.now.Add([]time.Duration{time.Hour, 24 * time.Hour, 24 * time.Hour, 240 * time.Hour}[l.random.IntN(4)])
		if l.random.IntN(8) > 0 {
			l.work(-1)
		}
		l.backUp()
		l.work([]int{-1, -1, l.random.IntN(30)}[l.random.IntN(3)])
	case k < 20:
		for range l.random.IntN(20) {
			l.scribble()
		}
	case k < 24:
		l.prune()
	case k == 24:
		l.verify()
	case k < 29 && l.primary == nil:
		whileOff("boot", l.boot)
	case k < 27 && l.secondary != nil:
		l.note("failover")
		for n := l.random.IntN(len(l.gated) + 1); n > 0; n, l.gated = n-1, l.gated[1:] {
			l.apply(l.gated[0]) // the secondary has it, and the volume hasn't
		}
		l.leave(false)
		l.lead(l.secondary, false)
		if l.random.IntN(2) == 0 {
			l.reseed()
		}
	case k < 29 && l.secondary != nil:
		l.note("switchover")
		l.leave(true)
		old := l.primary
		l.lead(l.secondary, true)
		l.secondary = l.server(old.Changes)
	case k < 31 && l.primary != nil:
		l.note("new secondary")
		l.reseed()
	case k < 33:
		i := l.random.IntN(len(l.disks))
		d := &l.disks[i]
		more := min(lifeDisk-len(d.data), 4096*l.random.IntN(300))
		l.note("growth: disk %d by %d", i, more)
		*d = content{append(d.data, make([]byte, more)...), append(d.discarded, make([]bool, more/512)...)}
		_ = l.io[i].Grow(l.Context(), l.extent(i))
	case k == 33:
		l.note("snapshot")
		var s []content
		for _, d := range l.disks {
			s = append(s, d.clone())
		}
		l.snapshots = append(l.snapshots, s)
	case k < 36 && len(l.snapshots) > 0:
		whileOff("rollback", func() { l.put(l.snapshots[l.random.IntN(len(l.snapshots))]); l.boot() })
	case k == 36:
		whileOff("stop", func() {})
	case k == 37 && l.random.IntN(3) == 0:
		whileOff("a new VM gets the name", func() { l.create(); l.boot() })
	case k == 38, k == 39:
		l.years = []int{0, 0, -27, 27}[l.random.IntN(4)]
		l.note("clock: %v", l.date())
	case k == 40 && l.random.IntN(4) == 0:
		l.now, l.slipped = l.now.AddDate(0, 0, -1), true
		l.note("clock: %v", l.date())
	case k == 41:
		l.work(-1)
		l.name = []string{"db", "orders", "web"}[l.random.IntN(3)]
		l.note("rename: %s", l.name)
	case k == 42:
		l.oldRelease()
	case k > 45:
		l.overwrite()
	case k > 42:
		l.work(-1)
		l.prune()
	}
}

// inherit begins the life with the backups that a release has made of the VM.
func (l *life) inherit(release string) {
	if release == "" {
		return
	}
	l.nas.addReleased(release)
	for _, b := range must(List(l.Context(), l.nas, "")) {
		l.uuid, l.done[b.ID], l.made[b.Time.UnixNano()] = b.UUID, true, made{len(l.made), b.Time}
		l.moments[b.Time.UnixNano()] = must(restored(Open(l.Context(), l.nas, "db", b.ID, nil)))
	}
}

// oldRelease makes the newest backup one of a partner with release 0.3.0, if that could have made it.
func (l *life) oldRelease() {
	l.work(-1)
	c := must(scan(l.Context(), l.nas, l.name))
	s := c.newest("", l.uuid)
	if s != nil && s.m.Renamed == "" && !slices.ContainsFunc(s.m.Chain, func(id string) bool { return c.find(id) == nil || !c.find(id).complete }) {
		l.note("as of 0.3.0: %s", s.id)
		l.nas.asOf030(s.m)
	}
}

func (l *life) verify() {
	var left atomic.Int64
	left.Store([]int64{1 << 40, l.random.Int64N(60)}[l.random.IntN(2)])
	_, err := Verify(l.Context(), l.login(true, func(op string) error { return capped(&left, op) }), l.name, "", nil)
	l.note("verification: %v", err)
	if errors.Is(err, ErrDamaged) {
		l.broken("verification: %v", err)
	}
}

// prune wants all that the rule keeps to stay restorable, and no parent to stay that isn't read.
func (l *life) prune() {
	before, quiet := must(List(l.Context(), l.nas, "")), len(l.running) == 0
	var full atomic.Bool
	full.Store(quiet && l.random.IntN(4) == 0)
	removed, err := Prune(l.Context(), l.login(true, func(op string) error {
		full.CompareAndSwap(op == "rmdir", false)
		return map[bool]error{true: ErrFull}[op == "put" && full.Load()]
	}), l.name, "", l.options.Keep)
	l.note("prune: %v, %v", removed, err)
	after := must(ListAll(l.Context(), l.nas, ""))
	if err != nil && quiet && !errors.Is(err, ErrFull) {
		l.broken("pruning has failed: %v", err)
	}
	for _, b := range l.wanted(slices.Concat(before, after.Backups)) {
		if !slices.ContainsFunc(after.Backups, func(left Backup) bool { return left.ID == b.ID }) {
			l.broken("the rule wants backup %s", b.ID)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range after.Parents {
		removed = append(removed, b.ID)
	}
	for _, id := range removed {
		delete(l.done, id)
	}
	for _, p := range slices.Concat(after.Backups, after.Parents) {
		reads := func(b Backup) bool { return !b.ParentOnly && slices.Contains(b.Sources(), p.ID) }
		lends := func(b Backup) bool {
			return slices.ContainsFunc(b.Files, func(f StoredFile) bool { return f.From == p.ID })
		}
		if p.ParentOnly && p.Name == l.name && quiet && err == nil && !slices.ContainsFunc(after.Backups, reads) && !slices.ContainsFunc(after.Backups, lends) {
			l.broken("backup %s stays, although no wanted one reads from it", p.ID)
		}
	}
	l.counts["parents"] += len(after.Parents)
}

// wanted applies the rule to the true order and times. The periods of a backup with a wrong date
// can't be known, so that is wanted only as one of the last.
func (l *life) wanted(all []Backup) (list []Backup) {
	truth := func(b Backup) made { return l.made[b.Time.UnixNano()] }
	slices.SortFunc(all, func(a, b Backup) int { return truth(b).order - truth(a).order })
	all = slices.CompactFunc(all, func(a, b Backup) bool { return a.ID == b.ID })
	r, seen := l.options.Keep, map[string]map[int]bool{}
	for i, b := range all {
		at := truth(b).at
		for rule, c := range [][2]int{{max(1, r.Last), i}, {r.Daily, day(at)}, {r.Weekly, week(at)}, {r.Monthly, month(at)}} {
			key := fmt.Sprint(b.UUID, rule)
			if seen[key] == nil {
				seen[key] = map[int]bool{}
			}
			if !seen[key][c[1]] && len(seen[key]) < c[0] && (rule == 0 || b.Time.Equal(at) && !l.slipped) {
				list = append(list, b)
			}
			seen[key][c[1]] = true
		}
	}
	return list
}

// judge wants each backup that was reported as done to be listed, and each listed one to be right.
func (l *life) judge(all bool) {
	listing := must(ListAll(l.Context(), l.nas, ""))
	for _, b := range listing.Unusable {
		l.broken("backup %s is unusable: %s", b.ID, b.Damage)
	}
	missing := maps.Clone(l.done)
	for _, b := range listing.Backups {
		delete(missing, b.ID)
		if b.Damage == "" && l.checked[b.ID] && !all {
			continue
		}
		l.checked[b.ID] = true
		l.counts["restores"]++
		got, err := restored(Open(l.Context(), l.nas, b.VM, b.ID, map[bool]Keys{true: l.keys}[b.Encrypted]))
		if err != nil || b.Damage != "" || !slices.EqualFunc(got, l.moments[b.Time.UnixNano()], bytes.Equal) {
			l.broken("backup %s isn't the VM at its moment: %v %s", b.ID, err, b.Damage)
		}
	}
	if len(missing) > 0 {
		l.broken("these have vanished: %v", missing)
	}
}

func restored(from stream.Source, err error) (disks [][]byte, _ error) {
	if err != nil {
		return nil, err
	}
	defer from.Close()
	for _, d := range from.Header().Disks {
		disks = append(disks, make([]byte, d.Size))
	}
	for {
		r, err := from.Next(context.Background())
		if err == io.EOF {
			return disks, nil
		} else if err != nil {
			return nil, err
		}
		copy(disks[r.Disk][r.Offset:], r.Data)
	}
}

// byHand follows the manual's "Without Duet".
func (l *life) byHand(t *testing.T) {
	l.nas.files["key.txt"] = []byte(l.keyFile)
	dir, copied := l.nas.export(t), map[string]bool{}
	for _, b := range must(List(t.Context(), l.nas, "")) {
		if !copied[b.VM] {
			loop := exec.Command("bash", "-c", recipe(t))
			loop.Dir, copied[b.VM] = filepath.Join(dir, b.VM), true
			_ = loop.Run() // it also meets the unfinished files of attempts
		}
		for i, d := range b.Disks {
			raw := filepath.Join(dir, "disk.raw")
			out, err := exec.Command("qemu-img", "convert", "-t", "unsafe", "-O", "raw", filepath.Join(dir, "plain", b.ID, d.Name+".qcow2"), raw).CombinedOutput()
			if got, _ := os.ReadFile(raw); err != nil || !bytes.Equal(got, l.moments[b.Time.UnixNano()][i]) {
				t.Errorf("qemu-img reads disk %s of %s wrongly: %v %s\n%s", d.Name, b.ID, err, out, strings.Join(l.story, "\n"))
			}
			l.counts["by qemu-img"]++
		}
	}
}

func TestRandomLives(t *testing.T) {
	lowerLayers(t, worthKeeping)
	counts := map[string]int{}
	for seed := *lifeFlag; seed < *lifeFlag+uint64(*livesFlag); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			l := &life{
				random: r, counts: counts, name: "db", made: map[int64]made{}, nas: newMemory(), addsOnly: r.IntN(4) == 0, now: time.Date(2027, 1, 20, 2, 0, 0, 0, time.UTC),
				pool:    &pool{random: rand.New(rand.NewPCG(seed, 1)), data: make([]byte, 2*lifeDisk)},
				options: Options{Keep: Retention{Last: r.IntN(3), Daily: r.IntN(4), Weekly: r.IntN(3), Monthly: r.IntN(4)}},
				moments: map[int64][][]byte{}, done: map[string]bool{}, checked: map[string]bool{},
			}
			l.nas.maxFile = int64(r.IntN(3)/2) << 20
			if r.IntN(4) == 0 {
				file, recipient, _ := NewKey(l.now)
				l.options.Recipients, l.keys, l.keyFile = must(ParseRecipients(recipient)), must(ParseKeys(file)), file
			}
			lowerMaxEarly(t, []int{4, 1 << 10}[r.IntN(2)])
			synctest.Test(t, func(t *testing.T) {
				l.T = t
				l.create()
				l.inherit([]string{"", "0.2.0", "0.3.0"}[seed%3])
				l.boot()
				for n := 0; n < 80 && !t.Failed(); n++ {
					l.step()
					if len(l.running) == 0 {
						l.judge(l.random.IntN(20) == 0)
					}
				}
				l.work(-1)
				l.stop()
				l.kill()
				l.judge(true)
				time.Sleep(time.Hour)
			})
			if !t.Failed() {
				l.byHand(t)
			}
		})
	}
	t.Log(counts)
}
