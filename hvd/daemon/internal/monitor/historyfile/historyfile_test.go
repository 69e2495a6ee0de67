package historyfile

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/history"
)

// What ext4 writes beside the data, in blocks. An append changes inode, block bitmap, group
// descriptor and superblock, each once in the journal and once in place, and the journal adds a
// descriptor and a commit block. A replacement is counted as four appends.
const (
	block      = 4096
	perAppend  = 10
	perReplace = 4 * perAppend
)

// memory is a disk that counts what ext4 would write.
type memory struct {
	mu            sync.Mutex
	file          []byte
	blocks, syncs int
	most          int   // the most that it held
	err           error // a write ends halfway with it
	stuck         chan struct{}
}

func (m *memory) with(do func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	do()
}

func (m *memory) open() (f io.ReadCloser, err error) {
	if m.stuck != nil {
		<-m.stuck
	}
	m.with(func() { f = io.NopCloser(bytes.NewReader(m.file)) })
	return f, nil
}

func (m *memory) add(b []byte) (err error) {
	m.with(func() {
		if err = m.err; err != nil {
			b = b[:len(b)/2]
		}
		m.blocks += (len(m.file)%block+len(b)+block-1)/block + perAppend
		m.file = append(m.file, b...)
		m.syncs, m.most = m.syncs+1, max(m.most, len(m.file))
	})
	return err
}

func (m *memory) replace(b []byte) (err error) {
	m.with(func() {
		m.blocks += (len(b)+block-1)/block + perReplace
		m.syncs, m.most = m.syncs+2, max(m.most, len(m.file)+len(b))
		if err = m.err; err == nil {
			m.file = slices.Clone(b)
		}
	})
	return err
}

// afterPowerCut is what a host finds that starts from this disk now.
func (m *memory) afterPowerCut(t *testing.T) *history.Store {
	t.Helper()
	synctest.Wait()
	var s history.Store
	m.with(func() {
		if err := s.Load(bytes.NewReader(m.file)); err != nil {
			t.Fatal(err)
		}
	})
	return &s
}

func uuids(first, n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprintf("%08x-8f1d-4c44-a0b3-0c1d2e3f4a5b", first+i))
	}
	return ids
}

// live runs VMs for some time, with a sample of so many seconds in each step of the day.
func live(s *history.Store, ids []string, lasts time.Duration, seconds int64) {
	s.Define(ids)
	for range lasts / (5 * time.Minute) {
		at := time.Now().Unix()
		for _, id := range ids {
			s.Add(id, history.Sample{From: at, To: at + seconds, Values: history.Values{float64(at % 97)}})
		}
		time.Sleep(5 * time.Minute)
		synctest.Wait()
	}
}

func points(t *testing.T, s *history.Store, id, span string) (n int) {
	t.Helper()
	h, err := s.History(id, span, time.Now().Add(-time.Second))
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range h.Series[api.SeriesCPU] {
		if x != nil {
			n++
		}
	}
	return n
}

func unexpected(t *testing.T) func(error) {
	return func(err error) { t.Errorf("reported: %v", err) }
}

// TestWear compares with the logs at a line a minute, 1,440 blocks a day (ring.TestWear), which is
// below the manual's 10 MB a day for all else.
func TestWear(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: it only counts the blocks of six weeks")
	}
	synctest.Test(t, func(t *testing.T) {
		var s history.Store
		m, ids := &memory{}, uuids(0, 64)
		defer start(m, &s, unexpected(t)).Close()
		live(&s, ids, 30*24*time.Hour, 10)
		m.with(func() { m.blocks, m.syncs = 0, 0 })
		const days = 12 // with full rings, and more than two replacements
		live(&s, ids, days*24*time.Hour, 10)
		m.with(func() {
			t.Logf("64 VMs: %d blocks (%.1f MB) and %d syncs a day; at most %.1f MiB on the disk",
				m.blocks/days, float64(m.blocks)*block/days/1e6, m.syncs/days, float64(m.most)/(1<<20))
			if m.blocks/days > 1440 || m.most > 64<<20 {
				t.Error("that is too much")
			}
		})
		if n := points(t, m.afterPowerCut(t), ids[63], api.SpanMonth); n != 360 {
			t.Errorf("%d points of the month are saved", n)
		}
	})
}

func TestNothingIsWrittenWithoutVMs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &memory{}
		w := start(m, new(history.Store), unexpected(t))
		time.Sleep(24 * time.Hour)
		if w.Close(); m.syncs > 0 {
			t.Errorf("%d syncs", m.syncs)
		}
	})
}

func TestVMsComeAndGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s history.Store
		m, off := &memory{}, uuids(0, 1)
		defer start(m, &s, unexpected(t)).Close()
		live(&s, off, time.Hour, 10)
		var ids []string
		for i := range 40 {
			ids = uuids(1+63*i, 63)
			s.Define(slices.Concat(off, ids))
			for _, id := range ids {
				s.Add(id, history.Sample{From: time.Now().Unix(), To: time.Now().Unix() + 10})
			}
			time.Sleep(FlushEvery)
			synctest.Wait()
		}
		found := m.afterPowerCut(t)
		if a, b := points(t, found, off[0], api.SpanDay), points(t, found, ids[62], api.SpanDay); a != 12 || b != 1 {
			t.Errorf("the oldest VM has %d points, the newest %d", a, b)
		}
		if n := points(t, found, uuids(1, 1)[0], api.SpanDay); n != 0 {
			t.Errorf("a VM that was deleted long ago has %d points", n)
		}
	})
}

func TestPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s history.Store
		m, ids := &memory{}, uuids(0, 1)
		defer start(m, &s, unexpected(t)).Close()
		live(&s, ids, 2*time.Hour+25*time.Minute, 300)
		found := m.afterPowerCut(t)
		if day, hour := points(t, found, ids[0], api.SpanDay), points(t, found, ids[0], api.SpanHour); day != 24 || hour != 35*6 {
			t.Errorf("%d points of the day and %d of the hour are left", day, hour)
		}
	})
}

func TestFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s history.Store
		var told []error
		m, ids := &memory{err: syscall.ENOSPC}, uuids(0, 3)
		defer start(m, &s, func(err error) { told = append(told, err) }).Close()
		for i, failing := range []time.Duration{time.Hour, 6 * 24 * time.Hour} { // the second overflows
			m.with(func() { m.err = syscall.ENOSPC })
			live(&s, ids, failing, 10)
			m.with(func() { m.err = nil })
			live(&s, ids, FlushEvery, 10)
			found := m.afterPowerCut(t)
			for _, id := range ids {
				if got, want := points(t, found, id, api.SpanDay), []int{18, 288}[i]; got != want {
					t.Errorf("after %v: %d points, want %d", failing, got, want)
				}
			}
		}
		if want := []error{syscall.ENOSPC, nil, syscall.ENOSPC, nil}; !slices.Equal(told, want) {
			t.Errorf("told %v", told)
		}
	})
}

func TestStuckDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var before, s history.Store
		ids := uuids(0, 1)
		live(&before, ids, time.Hour, 10)
		m := &memory{file: before.Snapshot(), stuck: make(chan struct{})}
		w := start(m, &s, unexpected(t))
		live(&s, ids, time.Hour, 10)
		if n := points(t, &s, ids[0], api.SpanDay); n != 12 {
			t.Errorf("%d points while the disk is stuck", n)
		}
		w.Close()
		close(m.stuck)
		if n := points(t, m.afterPowerCut(t), ids[0], api.SpanDay); n != 24 {
			t.Errorf("%d points are saved afterwards", n)
		}
	})
}

// TestRestart has real files, with what power cuts leave.
func TestRestart(t *testing.T) {
	dir, id, now := filepath.Join(t.TempDir(), "history"), uuids(0, 1)[0], time.Now()
	var want history.Store
	leftover := filepath.Join(dir, "."+name+"123")
	for i := range int64(4) {
		var s history.Store
		w := Open(dir, &s, unexpected(t))
		for _, s := range []*history.Store{&s, &want} {
			from := (now.Unix()/10 - 100 + 10*i) * 10
			s.Add(id, history.Sample{From: from, To: from + 10, Values: history.Values{5, 6}})
			s.Move(id, api.Move{At: time.Unix(from, 0), Kind: api.MoveFailover, To: "b"})
		}
		w.Close()
		<-w.Done()
		for _, span := range []string{api.SpanHour, api.SpanDay, api.SpanMonth} {
			a, _ := s.History(id, span, now)
			if b, _ := want.History(id, span, now); !reflect.DeepEqual(a, b) {
				t.Errorf("start %d: the %s differs", i, span)
			}
		}
		torn := []byte("0123")
		if i == 1 { // which has the next start replace the file
			torn = make([]byte, maxAppended)
			if err := os.WriteFile(leftover, nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if err := directory(dir).add(torn); err != nil {
			t.Fatal(err)
		}
	}
	files, err := os.ReadDir(dir)
	if info, statErr := os.Stat(directory(dir).path()); err != nil || statErr != nil || len(files) != 1 || info.Size() > block {
		t.Errorf("%v, %v, %v, %v", files, err, info, statErr)
	}
}
