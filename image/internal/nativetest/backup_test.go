package nativetest

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/target/proxy"
	"github.com/duet-ft/duet/image/tier"
)

var backupsFlag = flag.Int("backups", 4, "TestBackupsUnderFaults: how many backups")

// scribbled is the part of the guest's disk that a scribbler writes to, in bytes.
const scribbled = 8 << 20

// scribbler has a guest write at random, and knows each state that its disk has had.
type scribbler struct {
	*pairlab.Pair
	ctx    context.Context
	folder backup.Destination

	mu     sync.Mutex
	disk   []byte  // after the first base writes
	writes []write // those that follow, as far as they were asked for
	base   int
	acked  int
}

type write struct {
	offset uint64
	data   []byte
}

func startScribbler(t *testing.T, cpus int, seed uint64) *scribbler {
	ctx, pair := startPair(t, pairlab.Config{
		CPUs: cpus, HostConfig: patient,
		Define: func(d *volume.Definition) {
			d.Disks[0].SizeBytes = modelguest.Bulk{Count: 1, Stride: scribbled}.DiskBytes()
		},
	})
	s := &scribbler{Pair: pair, ctx: ctx, folder: backup.Folder(t.TempDir()), disk: onVolume(ctx, t, pair, pairlab.Guest)}
	running, stop := context.WithCancel(ctx)
	guest, random, ended := dial(running, t, pair.Dial), rand.New(rand.NewPCG(seed, 1)), make(chan error, 1)
	go func() {
		var err error
		for err == nil {
			if err = s.scribble(guest, random); err == nil {
				err = pairlab.Sleep(running, 20*time.Millisecond)
			}
		}
		if running.Err() == nil {
			ended <- err
		}
	}()
	t.Cleanup(func() {
		if len(ended) > 0 {
			t.Errorf("the guest's writes: %v", <-ended)
		}
		stop()
	})
	return s
}

// onVolume reads the first disk of a VM that writes nothing.
func onVolume(ctx context.Context, t *testing.T, pair *pairlab.Pair, vm string) (content []byte) {
	t.Helper()
	check(t, pair.OnVolume(ctx, func(v *volume.Volume) error {
		d, err := v.OpenDisk(ctx, vm, "root")
		if err != nil {
			return err
		}
		content = make([]byte, d.Sectors()*volume.SectorSize)
		return d.Read(ctx, 0, content)
	}))
	return content
}

func (s *scribbler) scribble(guest session, random *rand.Rand) error {
	b := modelguest.Bulk{Count: 2 + random.Uint64N(2), Size: 512 * (1 + random.Uint64N(40)), Seed: random.Uint64N(1 << 30)}
	b.Stride = b.Size + 512*random.Uint64N((scribbled-b.Count*b.Size)/(b.Count-1)/512)
	s.mu.Lock()
	for n := range b.Count {
		offset, data := b.Request(n)
		s.writes = append(s.writes, write{offset, data})
	}
	s.mu.Unlock()
	err := guest.expect(b.Write(), "+OK")
	if s.mu.Lock(); err == nil {
		s.acked = s.base + len(s.writes)
	}
	s.mu.Unlock()
	return err
}

// counts returns how many writes the guest has acknowledged, and how many it was asked for.
func (s *scribbler) counts() (acked, asked int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.acked, s.base + len(s.writes)
}

// had reports whether content was the disk's after at least from and at most to writes.
func (s *scribbler) had(content []byte, from, to int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.base < from || !bytes.Equal(content, s.disk) {
		if s.base >= to {
			return false
		}
		copy(s.disk[s.writes[0].offset:], s.writes[0].data)
		s.writes, s.base = s.writes[1:], s.base+1
	}
	return true
}

// backUp makes a backup through a host. It fails the test unless the backup restores the disk as it
// was at one moment between the request and the answer's header, or has failed and isn't listed.
func (s *scribbler) backUp(t *testing.T, host string, rate int, full bool) (*backup.Manifest, error) {
	t.Helper()
	before, err := backup.List(s.ctx, s.folder, pairlab.Guest)
	check(t, err)
	var from, to int
	client := s.API(host)
	m, failed := backup.Write(s.ctx, s.folder, pairlab.Guest, func(ctx context.Context, mark string) (stream.Source, error) {
		from, _ = s.counts()
		defer func() { _, to = s.counts() }()
		return client.ReadVM(ctx, pairlab.Guest, mark, rate)
	}, backup.Options{Full: full})
	after, err := backup.List(s.ctx, s.folder, pairlab.Guest)
	if check(t, err); (len(after) == len(before)) != (failed != nil) {
		t.Fatalf("%d backups were listed, and %d are after %v", len(before), len(after), failed)
	}
	if failed != nil {
		return nil, failed
	}
	restored, err := backup.Open(s.ctx, s.folder, pairlab.Guest, m.ID, nil)
	check(t, err)
	if !s.had(firstDisk(s.ctx, t, restored), from, to) {
		t.Fatalf("backup %s isn't the disk after any of writes %d to %d", m.ID, from, to)
	}
	return m, nil
}

// firstDisk reads a whole stream, and closes it.
func firstDisk(ctx context.Context, t *testing.T, from stream.Source) []byte {
	t.Helper()
	content, err := readFirstDisk(ctx, from)
	check(t, err)
	return content
}

func readFirstDisk(ctx context.Context, from stream.Source) ([]byte, error) {
	defer from.Close()
	content := make([]byte, from.Header().Disks[0].Size)
	for {
		r, err := from.Next(ctx)
		switch {
		case err == io.EOF:
			return content, nil
		case err != nil:
			return nil, err
		case r.Disk == 0:
			copy(content[r.Offset:], r.Data)
		}
	}
}

func (s *scribbler) primary(t *testing.T) string {
	t.Helper()
	host, err := s.WaitProtected(s.ctx)
	check(t, err)
	return host
}

// TestIncrementalBackups shows that changed block tracking goes where the guest goes.
func TestIncrementalBackups(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	for _, cpus := range []int{0, 2} {
		t.Run(fmt.Sprint(cpus, " CPUs"), func(t *testing.T) {
			t.Parallel()
			s := startScribbler(t, cpus, 1)
			kill := func() error {
				host := s.primary(t)
				err := s.Host(host).KillLargest(s.ctx)
				until(s.ctx, t, s.Pair, s.Peer(host), "a failover", func(vm api.VM) bool { return vm.Live })
				return err
			}
			for i, step := range []struct {
				after   string
				do      func() error
				tracked bool
			}{
				{"the start", func() error { return nil }, false},
				{"a backup", func() error { return nil }, true},
				{"a switchover", func() error { return s.API(s.primary(t)).Switchover(s.ctx, pairlab.Guest) }, true},
				{"a failover", kill, true},
				{"two failovers", func() error { return errors.Join(kill(), kill()) }, false},
			} {
				check(t, s.awaitWrites(), step.do())
				s.primary(t)
				m, err := s.backUp(t, "a", 0, false)
				check(t, err)
				if tracked := m.ReadBytes < int64(len(s.disk)); tracked != step.tracked || (m.Parent() == "") != (i == 0) {
					t.Errorf("after %s, %d of %d bytes are read, and the parent is %q", step.after, m.ReadBytes, len(s.disk), m.Parent())
				}
				if m.Consistency != stream.Crash || m.Note == "" {
					t.Errorf("without an agent, the backup is %s: %q", m.Consistency, m.Note)
				}
			}
		})
	}
}

// backupFaults strike a pair whose guest runs on a host, and repair it.
var backupFaults = []struct {
	name   string
	strike func(s *scribbler, primary string) error
}{
	{"primary's process killed", func(s *scribbler, host string) error { return s.Host(host).KillLargest(s.ctx) }},
	{"secondary's process killed", func(s *scribbler, host string) error { return s.Host(s.Peer(host)).KillLargest(s.ctx) }},
	{"primary's host killed", func(s *scribbler, host string) error { return s.powerCycle(host) }},
	{"secondary's host killed", func(s *scribbler, host string) error { return s.powerCycle(s.Peer(host)) }},
	{"switchover", func(s *scribbler, host string) error {
		_ = s.API(host).Switchover(s.ctx, pairlab.Guest) // it may be given up
		return nil
	}},
	// It wakes up with reads to do, of a disk that its partner has written to meanwhile.
	{"primary frozen", func(s *scribbler, host string) error {
		return errors.Join(s.SetFrozen(host, true), s.awaitWrites(), s.SetFrozen(host, false))
	}},
	{"volume cut", func(s *scribbler, host string) error { return s.troubleVolume(host, proxy.Mode{Cut: true}) }},
	{"volume stalled", func(s *scribbler, host string) error { return s.troubleVolume(host, proxy.Mode{Stall: true}) }},
	{"volume full", func(s *scribbler, host string) error { return s.troubleVolume(host, proxy.Mode{Refuse: proxy.Full}) }},
}

func (s *scribbler) powerCycle(host string) error {
	return errors.Join(s.Kill(host), s.awaitWrites(), s.Restart(s.ctx, host))
}

func (s *scribbler) troubleVolume(host string, m proxy.Mode) error {
	s.Proxy(host).Set(m)
	defer s.Proxy(host).Set(proxy.Mode{})
	return pairlab.Sleep(s.ctx, time.Second)
}

// awaitWrites waits until the guest has acknowledged writes that it is asked for from now on.
func (s *scribbler) awaitWrites() error {
	_, asked := s.counts()
	return s.Wait(s.ctx, modelguest.Tick, "the guest to write", func(context.Context) (bool, string) {
		acked, _ := s.counts()
		return acked > asked+10, fmt.Sprint(acked, " writes")
	})
}

// TestBackupsUnderFaults wants each backup to be the disk at its moment, or to fail.
func TestBackupsUnderFaults(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	const perPair = 20
	seed := drawSeed(t)
	for first := 0; first < *backupsFlag; first += perPair {
		t.Run(fmt.Sprint("from ", first+1), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, uint64(first)))
			s, good := startScribbler(t, first/perPair%2*2, random.Uint64()), 0
			for n := first; n < min(first+perPair, *backupsFlag); n++ {
				primary, fault, struck := s.primary(t), "no fault", make(chan error, 1)
				check(t, s.awaitWrites())
				if f, delay := backupFaults[random.IntN(len(backupFaults))], time.Duration(random.Int64N(5e8)); n%2 == 1 {
					fault = f.name
					time.AfterFunc(delay, func() { struck <- f.strike(s, primary) })
				} else {
					struck <- nil
				}
				m, err := s.backUp(t, pairlab.Names[random.IntN(2)], 4<<random.IntN(3), random.IntN(8) == 0)
				if check(t, <-struck); err != nil {
					t.Logf("backup %d, %s: failed: %v", n+1, fault, err)
					continue
				}
				good++
				t.Logf("backup %d, %s: equal; %d bytes read", n+1, fault, m.ReadBytes)
			}
			if _, err := backup.Verify(s.ctx, s.folder, "", "", func(_, _ int64) {}); err != nil || good == 0 {
				t.Errorf("%d backups have succeeded: %v", good, err)
			}
		})
	}
}
