package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/internal/backuptest"
)

// TestHistories mixes early runs, layers, split files, growth, encryption, and streams
// that are whole although there is a parent.
func TestHistories(t *testing.T) {
	lowerMaxEarly(t, 5)
	layers, pieces := atomic.Int32{}, atomic.Int32{}
	for seed := range uint64(8) {
		random := rand.New(rand.NewPCG(seed, 1))
		dest := newMemory()
		dest.maxFile = int64(seed/2%2) * 200_000
		dest.before = func(op, name string) error {
			if op == "create" && strings.Contains(name, ".2.qcow2") {
				layers.Add(1)
			} else if op == "create" && strings.HasSuffix(name, ".0002") {
				pieces.Add(1)
			}
			return nil
		}
		h := newHistory(t, dest, backuptest.New(seed, 40*cluster+4096, 9*cluster), seed%2 == 1)
		h.vm.Scribble(20)
		first, changed := 0, int64(0)
		for i := range 6 {
			h.vm.Early, h.vm.Forgot = random.Float64(), random.IntN(2) == 0
			h.vm.Disks[i%2].Size += random.Uint64N(3) * 10 * 4096
			h.vm.Scribble(random.IntN(12))
			m := h.backUp()
			if m.Interim && changed > m.ownBytes() { // the changes have outgrown a full backup
				first = i
			} else if i > 0 {
				changed += m.ownBytes()
			}
			if len(m.Chain) != i-first {
				t.Fatalf("seed %d: backup %d builds on %v", seed, i, m.Chain)
			}
		}
		if ids := h.restoreAll(); len(ids) != 6 {
			t.Fatalf("seed %d: %v", seed, ids)
		}
		h.noLeftovers()
		if r, err := Verify(t.Context(), dest, "", "", nil); err != nil || r.Backups != 6 {
			t.Fatalf("seed %d: %+v, %v", seed, r, err)
		}
	}
	if layers.Load() == 0 || pieces.Load() == 0 {
		t.Errorf("%d second layers and %d third pieces", layers.Load(), pieces.Load())
	}
}

func TestOnlyChangesAreStored(t *testing.T) {
	const tables = 6 // header, L2, L1, reference counts and their table, and zstd's frames
	for _, forgot := range []bool{false, true} {
		h := newHistory(t, newMemory(), backuptest.New(1, 200*cluster), forgot)
		h.vm.Write(0, 0, 50)
		stored := func(m *Manifest) int64 { return m.file(m.imageName(0)).Bytes/cluster - tables }
		if m := h.backUp(); stored(m) != 50 || m.Parent() != "" || m.file("root.index").Bytes != 50*recordSize {
			t.Errorf("the first backup is %+v", m)
		}
		h.keys, h.vm.Forgot = nil, forgot // comparing needs no key
		h.vm.Write(0, 7, 2)
		h.vm.Write(0, 150, 1)
		h.vm.Discard(0, 40, 10)
		read := map[bool]int64{false: 13 * cluster, true: 200 * cluster}[forgot]
		if m := h.backUp(); stored(m) != 3 || m.ReadBytes != read || m.file("root.index").Bytes != 4*recordSize {
			t.Errorf("the second backup is %+v", m)
		}
		if m := h.backUp(); m.file("root.index").Bytes != 0 {
			t.Errorf("without changes, the backup is %+v", m)
		}
	}
}

func TestWhenAChainEnds(t *testing.T) {
	for name, change := range map[string]func(*history){
		"full":            func(h *history) { h.Full = true },
		"added recipient": func(h *history) { h.newKey() },
		"no recipients":   func(h *history) { h.Recipients = nil },
		"added disk":      func(h *history) { h.vm.Disks = append(h.vm.Disks, stream.Disk{Name: "log", Size: 4096}) },
		"renamed disk":    func(h *history) { h.vm.Disks[0].Name = "system" },
		"smaller disk":    func(h *history) { h.vm.Disks[0].Size -= cluster },
		"another VM":      func(h *history) { h.vm.UUID = strings.Repeat("a", 36) },
		"another origin":  func(h *history) { h.Origin = "new pair" },
	} {
		h := newHistory(t, newMemory(), backuptest.New(1, 4*cluster), true)
		h.vm.Write(0, 0, 2)
		h.backUp()
		change(h)
		full := h.backUp()
		h.Full = false
		slices.Reverse(h.Recipients)
		if next := h.backUp(); full.Parent() != "" || next.Parent() != full.ID || len(h.restoreAll()) != 3 {
			t.Errorf("%s: the backups build on %v and %v", name, full.Chain, next.Chain)
		}
	}
}

// TestLongChain also counts a restore's requests, with the layers interleaved on the disk.
func TestLongChain(t *testing.T) {
	dest := newMemory()
	h := newHistory(t, dest, backuptest.New(1, 256*cluster), false)
	h.Now, h.Next = h.vm.Time, h.vm.Time // no month ends
	var last *Manifest
	for i := range uint64(maxChain) {
		for at := i; at < 256; at += maxChain {
			h.vm.Write(0, at, 1)
		}
		last = h.backUp()
	}
	var reads atomic.Int32
	dest.before = func(op, name string) error {
		if op == "read" && strings.HasSuffix(name, ".qcow2") {
			reads.Add(1)
		}
		return nil
	}
	if err := h.restore(last); err != nil || len(last.Chain) != maxChain-1 || reads.Load() != maxChain {
		t.Errorf("%v, with a chain of %d and %d reads", err, len(last.Chain), reads.Load())
	}
	// The full backup was of an empty disk, so nothing is gained by building on it again.
	if m := h.backUp(); len(m.Chain) != 0 || h.restore(m) != nil {
		t.Errorf("the chain goes on: %v", m.Chain)
	}
}

func TestSeveralBatches(t *testing.T) {
	h := newHistory(t, newMemory(), backuptest.New(1, 9<<30), false)
	h.vm.Write(0, 3, batchClusters+20)
	h.vm.Write(0, 9<<30/cluster-1, 1)
	m := h.backUp()
	if err := h.restore(m); err != nil {
		t.Error(err)
	}
	s := must(Open(t.Context(), h.dest, "db", "", nil))
	s.Close()
	if _, err := s.Next(t.Context()); err == nil || err == io.EOF {
		t.Errorf("a closed stream goes on with %v", err)
	}
}

func TestEncryptionHidesAll(t *testing.T) {
	dest := newMemory()
	h := newHistory(t, dest, backuptest.New(1, cluster), true)
	h.vm.Write(0, 0, 1)
	h.newKey()
	m := h.backUp()
	data := must(must(h.vm.Open(t.Context(), "")).Next(t.Context())).Data
	public := must(newSummer(indexKey(m.Salt, nil))).sum(0, 0, data)
	for name, b := range dest.files {
		for _, secret := range []string{"hunter2", "BootOrder", "QFI\xfb\x00", string(data[:32]), string(public[:]), h.Recipients[0].String()} {
			if bytes.Contains(b, []byte(secret)) {
				t.Errorf("%s has %q", name, secret)
			}
		}
	}
	for _, key := range h.keys {
		if h.keys = (Keys{key}); h.restore(m) != nil {
			t.Error("one recipient's key isn't enough")
		}
	}
	for _, keys := range []Keys{nil, newHistory(t, nil, h.vm, true).keys} {
		if _, err := Open(t.Context(), dest, "db", "", keys); !errors.Is(err, ErrKey) || h.list()[0].Damage != "" {
			t.Errorf("with %d keys: %v", len(keys), err)
		}
	}
}

// script is a stream of given runs.
type script struct {
	header stream.Header
	runs   []stream.Run
	end    error
	closed bool
}

func (s *script) Header() *stream.Header { return &s.header }
func (s *script) Close() error           { s.closed = true; return nil }

func (s *script) Next(context.Context) (r stream.Run, err error) {
	if len(s.runs) == 0 {
		return r, s.end
	}
	r, s.runs = s.runs[0], s.runs[1:]
	return r, nil
}

func TestBadStreamsLeaveNothing(t *testing.T) {
	first, second := stream.Run{Length: cluster}, stream.Run{Offset: cluster, Length: cluster}
	early := stream.Run{Offset: cluster, Length: cluster, Early: true, Data: bytes.Repeat([]byte{1}, cluster)}
	for name, s := range map[string]*script{
		"failed":       {runs: []stream.Run{early, first}, end: stream.ErrInterrupted},
		"short":        {runs: []stream.Run{first}, end: io.EOF},
		"twice":        {runs: []stream.Run{early, second}, end: io.EOF},
		"out of order": {runs: []stream.Run{second, first}, end: io.EOF},
		"outside":      {runs: []stream.Run{{Offset: cluster, Length: 2 * cluster}}, end: io.EOF},
		"no such disk": {runs: []stream.Run{{Disk: 1, Length: 2 * cluster}}, end: io.EOF},
	} {
		dest := newMemory()
		s.header = backuptest.New(1, 2*cluster).Header
		s.header.Bytes = 2 * cluster
		_, err := Write(t.Context(), dest, "db", func(context.Context, string) (stream.Source, error) { return s, nil }, Options{})
		if !errors.Is(err, stream.ErrFormat) && err != stream.ErrInterrupted || len(dest.files) > 0 || !s.closed {
			t.Errorf("%s: %v, and %d files", name, err, len(dest.files))
		}
	}
}

func TestNamesStayInside(t *testing.T) {
	dest := newMemory()
	dest.before = func(op, name string) error { t.Errorf("%s %s", op, name); return nil }
	for _, vm := range []string{"..", "../db", "/etc", "a/b", `a\b`} {
		_, err1 := Write(t.Context(), dest, vm, nil, Options{})
		_, err2 := Open(t.Context(), dest, vm, "", nil)
		_, err3 := Prune(t.Context(), dest, vm, "", Retention{Last: 1})
		if err1 == nil || err2 == nil || err3 == nil {
			t.Errorf("%q: %v, %v, %v", vm, err1, err2, err3)
		}
	}
}
