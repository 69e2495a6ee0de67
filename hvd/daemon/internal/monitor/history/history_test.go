package history

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/sumline"
)

// begin is at the start of a step of each span.
var begin = time.Unix(250_000*7200, 0)

func uuid(n int) string { return fmt.Sprintf("%08x-8f1d-4c44-a0b3-0c1d2e3f4a5b", n) }

var db = uuid(0)

// run adds samples whose series all have one value, and returns the last second of them.
func run(s *Store, id string, from time.Time, lasts time.Duration, value func(at int64) float64) time.Time {
	end := from.Add(lasts).Unix()
	for at := from.Unix(); at < end; at += 30 {
		x := Sample{From: at, To: min(at+30, end)}
		for i := range x.Values {
			x.Values[i] = value(at)
		}
		s.Add(id, x)
	}
	return time.Unix(end-1, 0)
}

func constant(x float64) func(int64) float64 { return func(int64) float64 { return x } }

func varying(at int64) float64 { return float64(at % 997) }

func historyOf(t *testing.T, s *Store, id, span string, now time.Time) api.History {
	t.Helper()
	h, err := s.History(id, span, now)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// cpu is the values that a span has, without its gaps.
func cpu(t *testing.T, s *Store, id, span string, now time.Time) (values []float64) {
	t.Helper()
	for _, x := range historyOf(t, s, id, span, now).Series[api.SeriesCPU] {
		if x != nil {
			values = append(values, *x)
		}
	}
	return values
}

func same(t *testing.T, a, b *Store, id string, now time.Time) {
	t.Helper()
	for _, sp := range spans {
		if !reflect.DeepEqual(historyOf(t, a, id, sp.name, now), historyOf(t, b, id, sp.name, now)) {
			t.Errorf("the %s of %s differs", sp.name, id)
		}
	}
}

func TestMeansOfAllSpans(t *testing.T) {
	var s Store
	wave := func(at int64) float64 { return 1000 + 900*math.Sin(float64(at/30*30)/5000) }
	now := run(&s, db, begin, 32*24*time.Hour, wave)
	for span, lasts := range map[string]int{"hour": 3600, "day": 86400, "month": 30 * 86400} {
		h := historyOf(t, &s, db, span, now)
		if len(h.Times)*h.StepSeconds != lasts || len(h.Series) != series {
			t.Fatalf("%s: %d steps of %d s, %d series", span, len(h.Times), h.StepSeconds, len(h.Series))
		}
		for i, at := range h.Times {
			var want float64
			for second := 0; second < h.StepSeconds; second += 10 {
				want += wave(at+int64(second)) * 10 / float64(h.StepSeconds)
			}
			if got := h.Series[api.SeriesDelayP99][i]; got == nil || math.Abs(*got/want-1) > 0.01 {
				t.Fatalf("%s, step %d: %v, want %v", span, i, got, want)
			}
		}
	}
	if _, err := s.History(db, "year\n", now); err == nil || strings.Contains(err.Error(), "\n") {
		t.Errorf("an unknown span: %v", err)
	}
}

func TestGapsAreNotZero(t *testing.T) {
	var s Store
	run(&s, db, begin, time.Minute, constant(10))
	now := run(&s, db, begin.Add(2*time.Minute), 3*time.Minute, constant(50))
	if got := cpu(t, &s, db, "hour", now); len(got) != 24 {
		t.Errorf("%d points for four minutes", len(got))
	}
	if got := cpu(t, &s, db, "day", now); !slices.Equal(got, []float64{40}) {
		t.Errorf("the day has %v", got)
	}
}

func TestImpossibleValues(t *testing.T) {
	var s Store
	s.Add(db, Sample{From: begin.Unix(), To: begin.Unix() + 10, Values: Values{
		math.NaN(), math.Inf(1), math.Inf(-1), -1, 1e300, math.Copysign(0, -1), 1e-300, 0, 25e9,
	}})
	h := historyOf(t, &s, db, "month", begin)
	var last []*float64
	for _, name := range Names {
		last = append(last, h.Series[name][len(h.Times)-1])
	}
	if got, err := json.Marshal(last); string(got) != "[null,null,null,null,null,0,0,0,25000000000]" {
		t.Errorf("%s, %v", got, err)
	}
}

func TestClockJumps(t *testing.T) {
	for _, wrong := range []time.Time{time.Unix(0, 0), time.Unix(-100, 0), begin.AddDate(10, 0, 0), begin} {
		var s Store
		now := run(&s, db, begin, 24*time.Hour, constant(7))
		historyOf(t, &s, db, "hour", run(&s, db, wrong, 4*time.Minute, constant(99)))
		var loaded Store
		if err := loaded.Load(bytes.NewReader(s.Snapshot())); err != nil {
			t.Fatal(err)
		}
		got := cpu(t, &loaded, db, "day", now)
		if len(got) < 286 || slices.Max(got) != 7 {
			t.Errorf("clock at %v: %d points of the day are left, up to %v", wrong, len(got), slices.Max(got))
		}
	}
}

func TestBetween(t *testing.T) {
	before := Reading{begin, api.VM{Live: true, Counters: api.Counters{Exits: 9, GuestThreadMS: 1000, NetInBytes: 500}}}
	after := Reading{begin.Add(5 * time.Second), api.VM{Live: true, Protected: true, LagMS: 6, Counters: api.Counters{
		Exits: 10, GuestThreadMS: 1050, DiskReadBytes: 10, DiskWriteBytes: 15, NetInBytes: 520, NetOutBytes: 25,
		LogBytes: 35, Added: api.AddedDelay{Samples: 1, MedianMS: 8, P99MS: 9},
	}}}
	const none = "[0 0 0 0 0 0 0 0 0] false"
	for name, c := range map[string]struct {
		change func(before, after *Reading)
		want   string
	}{
		"protected":      {func(_, _ *Reading) {}, "[1 2 3 4 5 6 7 8 9] true"},
		"unprotected":    {func(_, r *Reading) { r.VM.Protected = false }, "[1 2 3 4 5 NaN NaN NaN NaN] true"},
		"idle":           {func(_, r *Reading) { r.VM.Counters.Added.Samples = 0 }, "[1 2 3 4 5 6 7 NaN NaN] true"},
		"four CPUs":      {func(_, r *Reading) { r.VM.CPUs, r.VM.Counters.GuestThreadMS = 4, 16000 }, "[300 2 3 4 5 6 7 8 9] true"},
		"another thread": {func(_, r *Reading) { r.VM.Counters.GuestThreadMS = 1e300 }, "[100 2 3 4 5 6 7 8 9] true"},
		"counter falls":  {func(_, r *Reading) { r.VM.Counters.NetInBytes = 1 }, "[1 2 3 NaN 5 6 7 8 9] true"},
		"rebooted":       {func(_, r *Reading) { r.VM.Counters.Exits = 1 }, none},
		"was secondary":  {func(r, _ *Reading) { r.VM.Live = false }, none},
		"has left":       {func(_, r *Reading) { r.VM.Live = false }, none},
		"clock forward":  {func(_, r *Reading) { r.At = r.At.Add(time.Hour) }, none},
		"clock back":     {func(_, r *Reading) { r.At = r.At.Add(-time.Hour) }, none},
	} {
		a, b := before, after
		c.change(&a, &b)
		if x, ok := Between(a, b); fmt.Sprint(x.Values, ok) != c.want {
			t.Errorf("%s: %v %v, want %s", name, x.Values, ok, c.want)
		}
	}
}

func TestArrivals(t *testing.T) {
	old := begin.Add(-time.Hour)
	s := api.Status{At: begin, Host: api.Host{Name: "b"}, VMs: []api.VMStatus{
		{VM: api.VM{Name: "failed", Failover: &api.Failover{At: begin}}},
		{VM: api.VM{Name: "old", Failover: &api.Failover{At: old}}},
	}}
	got := Arrivals(s, []api.Event{
		{At: old, VM: "old", Reason: pair.ReasonMovedHere},
		{At: begin, VM: "moved", Reason: pair.ReasonMovedHere},
		{At: begin, VM: "failed", Reason: pair.ReasonRunsHere},
		{At: begin, VM: "started", Reason: pair.ReasonOwnerStill},
		{At: begin, VM: "started", Reason: pair.ReasonStarting, CauseReason: pair.ReasonUserAsks},
		{At: begin, VM: "orphan", Reason: pair.ReasonStarting, CauseReason: pair.ReasonOwnerDead},
	})
	want := map[string][]api.Move{
		"failed": {{At: begin, Kind: "failover", To: "b"}},
		"orphan": {{At: begin, Kind: "restart", To: "b"}},
		"moved":  {{At: begin, Kind: "switchover", To: "b"}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestVMsComeAndGo(t *testing.T) {
	var s Store
	now := run(&s, db, begin, time.Minute, constant(1))
	for i := 1; i < 1000; i++ {
		s.Define([]string{db, uuid(i)})
		run(&s, uuid(i), begin, time.Minute, constant(2))
		if len(s.vms) > MaxVMs || len(cpu(t, &s, uuid(i), "day", now)) != 1 {
			t.Fatalf("%d VMs are kept; VM %d has %v", len(s.vms), i, cpu(t, &s, uuid(i), "day", now))
		}
	}
	if len(cpu(t, &s, db, "day", now)) != 1 {
		t.Error("the history of a VM that is off was dropped")
	}
	if _, ok := s.Unsaved(false); ok {
		t.Error("the file would keep the dropped VMs")
	}
}

// limit is what fits into an answer to a partner of release 0.2.0.
const limit = 26 << 10

// asking is a partner, which counts its calls.
func asking(t *testing.T, s *Store, now time.Time, calls *int) func(Query) (Reply, error) {
	return func(q Query) (Reply, error) {
		*calls++
		if one := s.Share(Query{VMs: q.VMs[:1], Span: q.Span}, now); len(one) > limit {
			t.Errorf("%d bytes for one VM", len(one))
		}
		return Reply{string(s.Share(q, now)), int64(s.Loads())}, nil
	}
}

// TestHostsAgree moves a VM between hosts that lose each other for minutes or days.
func TestHostsAgree(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var hosts [2]Store
	var pullers [2]Puller
	now, calls := begin, 0
	for range 40 {
		on := rng.IntN(2)
		hosts[on].Move(db, api.Move{At: now, Kind: api.MoveFailover, To: fmt.Sprint(on)})
		lasts := []time.Duration{7 * time.Second, 25 * time.Second, 13 * time.Minute, 27 * time.Hour}[rng.IntN(4)]
		now = run(&hosts[on], db, now.Add(time.Second), lasts, varying)
		for _, i := range []int{1 - on, on} {
			if err := pullers[i].Pull(&hosts[i], []string{db}, now, asking(t, &hosts[1-i], now, &calls)); err != nil {
				t.Fatal(err)
			}
		}
		same(t, &hosts[0], &hosts[1], db, now)
	}
	if n := len(historyOf(t, &hosts[0], db, "month", now).Moves); n != 40 {
		t.Errorf("%d moves", n)
	}
}

func TestPullAtSize(t *testing.T) {
	var one, full, empty Store
	now := run(&one, db, begin, 31*24*time.Hour, varying)
	for i := range 2 * maxMoves {
		one.Move(db, api.Move{At: now.Add(time.Duration(-i) * time.Hour), Kind: api.MoveSwitchover, To: strings.Repeat("h", 63)})
	}
	var ids []string
	full.vms = map[string]*vm{}
	for i := range 64 {
		ids, full.vms[uuid(i)] = append(ids, uuid(i)), one.vms[db]
	}
	var p Puller
	var calls int
	pull := func(from *Store) {
		t.Helper()
		calls = 0
		if err := p.Pull(&empty, ids, now, asking(t, from, now, &calls)); err != nil {
			t.Fatal(err)
		}
	}
	var late Store // whose disk is slow
	pull(&late)
	if err := late.Load(bytes.NewReader(full.Snapshot())); err != nil {
		t.Fatal(err)
	}
	pull(&late)
	same(t, &full, &empty, ids[0], now)
	same(t, &full, &empty, ids[63], now)
	if pull(&late); calls != 1 {
		t.Errorf("%d calls when nothing is missing", calls)
	}
	if p.Pull(&empty, ids, now, func(Query) (Reply, error) { return Reply{}, errors.New("down") }) == nil {
		t.Error("a failed call is no error")
	}
}

func TestPartnersWrongClock(t *testing.T) {
	var own, partner Store
	now := run(&own, db, begin, time.Hour, constant(1))
	run(&partner, db, begin.AddDate(1, 0, 0), 2*time.Hour, constant(2))
	own.Merge(partner.Snapshot(), now)
	if got := cpu(t, &own, db, "hour", now); len(got) != 360 || slices.Max(got) != 1 {
		t.Errorf("%d points, up to %v", len(got), slices.Max(got))
	}
}

func TestDamageCostsOneRecord(t *testing.T) {
	var s Store
	now := run(&s, db, begin, 24*time.Hour, varying)
	file, _ := s.Unsaved(false)
	rng := rand.New(rand.NewPCG(3, 4))
	for range 100 {
		damaged, at := slices.Clone(file), rng.IntN(len(file))
		damaged[at] ^= 1 << rng.IntN(8)
		var loaded Store
		if err := loaded.Load(bytes.NewReader(damaged)); err != nil {
			t.Fatal(err)
		}
		lost, want := 0, historyOf(t, &s, db, "day", now).Series[api.SeriesCPU]
		for i, got := range historyOf(t, &loaded, db, "day", now).Series[api.SeriesCPU] {
			if got == nil {
				lost++
			} else if *got != *want[i] {
				t.Fatalf("damage at %d: %v for %v", at, *got, *want[i])
			}
		}
		if lost > maxRun && file[at] != '\n' || lost > 2*maxRun {
			t.Errorf("damage at %d costs %d points", at, lost)
		}
	}
}

// TestFormat pins the records: later releases have to read them.
func TestFormat(t *testing.T) {
	file := sumline.Append(nil, []byte(db+" 300 6000000 ASx/AYABAAAAAAAAAAAAAAAAAAE"))
	file = sumline.Append(file, []byte(db+" failover 1800000000000 b"))
	var s Store
	if err := s.Load(bytes.NewReader(file)); err != nil || !bytes.Equal(s.Snapshot(), file) {
		t.Errorf("%s, %v", s.Snapshot(), err)
	}
	h := historyOf(t, &s, db, "day", begin)
	got := fmt.Sprint(*h.Series["cpu_percent"][287], *h.Series["disk_read_bytes_per_second"][287],
		h.Series["lag_ms"][287], *h.Series["delay_p99_ms"][287], h.Moves)
	if want := "1 2 <nil> 0 [{2027-01-15 08:00:00 +0000 UTC failover b}]"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func FuzzRecords(f *testing.F) {
	f.Add([]byte(db + " 300 6000000 ASx/AYABAAAAAAAAAAAAAAAAAAE\n" + db + " failover 1800000000000 b"))
	f.Add([]byte(db + " 10 180000000 AAr///////////////////////8"))
	f.Fuzz(func(t *testing.T, texts []byte) {
		file := slices.Clone(texts)
		for text := range bytes.SplitSeq(texts, []byte("\n")) {
			file = sumline.Append(append(file, '\n'), text)
		}
		var s, again Store
		if err := s.Load(bytes.NewReader(file)); err != nil {
			t.Fatal(err)
		}
		s.Merge(file, begin)
		if err := again.Load(bytes.NewReader(s.Snapshot())); err != nil {
			t.Fatal(err)
		}
		same(t, &s, &again, db, begin)
		for _, sp := range spans {
			if _, err := json.Marshal(historyOf(t, &s, db, sp.name, begin)); err != nil {
				t.Error(err)
			}
		}
	})
}
