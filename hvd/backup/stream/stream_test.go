package stream

import (
	"bytes"
	"context"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// list is a Source of given runs, each after a pause.
type list struct {
	header Header
	runs   []Run
	pause  time.Duration
	end    error
}

func (l *list) Header() *Header { return &l.header }
func (l *list) Close() error    { return nil }

func (l *list) Next(context.Context) (r Run, err error) {
	if time.Sleep(l.pause); len(l.runs) == 0 {
		return r, l.end
	}
	r, l.runs = l.runs[0], l.runs[1:]
	return r, nil
}

func sample() *list {
	return &list{end: io.EOF, header: Header{
		VM: "db", UUID: "0c5b0b9e-8f1d-4c44-a0b3-0c1d2e3f4a5b", Consistency: Frozen, Bytes: 2*Cluster + 8192,
		Disks: []Disk{{"root", 2*Cluster + 4096}, {"data", 4096}},
	}, runs: []Run{
		{Disk: 1, Length: 4096, Early: true},
		{Length: 2 * Cluster},
		{Offset: 2 * Cluster, Length: 4096, Data: bytes.Repeat([]byte{7}, 4096)},
	}}
}

func encode(l *list) []byte {
	var b bytes.Buffer
	_ = Send(context.Background(), &b, l) // it may be meant to fail
	return b.Bytes()
}

func decode(r io.ReadCloser) (h Header, runs []Run, err error) {
	from, err := Receive(context.Background(), r)
	for err == nil {
		var run Run
		if run, err = from.Next(context.Background()); err == nil {
			run.Data = bytes.Clone(run.Data)
			h, runs = *from.Header(), append(runs, run)
		}
	}
	return h, runs, err
}

func decodeBytes(b []byte) (Header, []Run, error) { return decode(io.NopCloser(bytes.NewReader(b))) }

func TestRoundTrip(t *testing.T) {
	whole := encode(sample())
	if h, runs, err := decodeBytes(whole); err != io.EOF || !reflect.DeepEqual(h, sample().header) || !reflect.DeepEqual(runs, sample().runs) {
		t.Errorf("%+v, %d runs, %v", h, len(runs), err)
	}
	for n := 0; n < len(whole); n += 7 {
		if _, _, err := decodeBytes(whole[:n]); !errors.Is(err, ErrInterrupted) {
			t.Fatalf("the first %d bytes end with %v", n, err)
		}
	}
}

func TestInvalidStreams(t *testing.T) {
	for name, change := range map[string]func(*list){
		"a path as a disk's name": func(l *list) { l.header.Disks[0].Name = "../x" },
		"a path as the VM's name": func(l *list) { l.header.VM = "a/b" },
		"a missing run":           func(l *list) { l.runs = l.runs[1:] },
		"too few bytes":           func(l *list) { l.header.Bytes, l.runs = l.header.Bytes-4096, l.runs[1:] },
		"a run twice":             func(l *list) { l.runs = append(l.runs[1:], l.runs[2]) },
		"a late early run":        func(l *list) { l.runs[0].Early = false },
		"an unaligned run":        func(l *list) { l.runs[1].Length -= 512 },
		"a run behind the end":    func(l *list) { l.runs[2].Offset += Cluster },
		"another disk":            func(l *list) { l.runs[0].Disk = 2 },
	} {
		l := sample()
		change(l)
		if _, _, err := decodeBytes(encode(l)); !errors.Is(err, ErrFormat) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestErrorArrivesAsOneLine(t *testing.T) {
	l := sample()
	l.end = errors.New("the disk\nis \x1b[2Jbroken" + strings.Repeat("!", 5000))
	if _, _, err := decodeBytes(encode(l)); !strings.HasPrefix(err.Error(), "the disk is  [2Jbroken") || len(err.Error()) > maxError {
		t.Errorf("%.80q", err)
	}
}

func TestSlowSourceAndDeadHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := sample()
		l.pause = 3 * silenceLimit
		r, w := io.Pipe()
		go func() { w.CloseWithError(Send(t.Context(), w, l)) }()
		if _, _, err := decode(r); err != io.EOF {
			t.Errorf("a slow source: %v", err)
		}
		silent, _ := io.Pipe()
		begun := time.Now()
		if _, _, err := decode(silent); !errors.Is(err, ErrInterrupted) || time.Since(begun) != silenceLimit {
			t.Errorf("a dead host: %v after %v", err, time.Since(begun))
		}
	})
}

func FuzzReceive(f *testing.F) {
	f.Add(encode(sample()))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, runs, _ := decodeBytes(b)
		for _, r := range runs {
			if r.Offset+uint64(r.Length) > h.Disks[r.Disk].Size || r.Data != nil && len(r.Data) != r.Length {
				t.Fatalf("%d bytes at %d of disk %d", r.Length, r.Offset, r.Disk)
			}
		}
	})
}

// thawing learns at its end that the guest was frozen.
type thawing struct{ header Header }

func (s *thawing) Header() *Header { return &s.header }
func (s *thawing) Close() error    { return nil }

func (s *thawing) Next(context.Context) (Run, error) {
	s.header.Consistency, s.header.Note = Frozen, ""
	return Run{}, io.EOF
}

func TestEndAmendsTheHeader(t *testing.T) {
	var wire bytes.Buffer
	from := &thawing{Header{
		VM: "db", UUID: strings.Repeat("0", 36), Disks: []Disk{{"root", 4096}}, Since: "1", Consistency: Crash, Note: "not yet",
	}}
	if err := Send(t.Context(), &wire, from); err != nil {
		t.Fatal(err)
	}
	to, err := Receive(t.Context(), io.NopCloser(&wire))
	if err != nil || to.Header().Consistency != Crash {
		t.Fatal(err)
	}
	if _, err := to.Next(t.Context()); err != io.EOF || to.Header().Consistency != Frozen || to.Header().Note != "" {
		t.Errorf("%v, with %+v", err, to.Header())
	}
}
