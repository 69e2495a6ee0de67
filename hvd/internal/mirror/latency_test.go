package mirror

import (
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

func TestVerdict(t *testing.T) {
	const ms = time.Millisecond
	ssd, sick := load{ms, 100, true}, load{500 * ms, 100, false}
	type periods struct {
		count        int
		own, partner load
	}
	for name, c := range map[string]struct {
		history      []periods
		warns, drops bool
	}{
		"a hard disk beside an SSD":        {[]periods{{60, load{30 * ms, 100, false}, ssd}}, false, false},
		"two disks under the same load":    {[]periods{{60, sick, load{200 * ms, 100, true}}}, false, false},
		"a leader that reads a lot":        {[]periods{{60, load{300 * ms, 200, true}, load{10 * ms, 5, false}}}, false, false},
		"a partner that has never written": {[]periods{{60, sick, load{Waiting: true}}}, false, false},
		"a partner that waits for it":      {[]periods{{1, sick, ssd}, {5, sick, load{Work: 100, Waiting: true}}}, true, true},
		"a pause now and then":             {[]periods{{3, sick, ssd}, {1, ssd, ssd}, {3, sick, ssd}}, false, false},
		"a sick disk at first":             {[]periods{{warnAfter, sick, ssd}}, true, false},
		"a sick disk":                      {[]periods{{3, sick, ssd}, {9, load{}, load{}}, {3, sick, ssd}}, true, true},
		"a sick disk that nobody awaits":   {[]periods{{60, sick, load{ms, 100, false}}}, true, false},
		"a somewhat slow disk":             {[]periods{{60, load{100 * ms, 100, false}, ssd}}, true, false},
		"a disk that has just recovered":   {[]periods{{5, sick, ssd}, {forgiveAfter - 1, ssd, ssd}}, true, false},
		"a disk that has recovered":        {[]periods{{5, sick, ssd}, {forgiveAfter, ssd, ssd}}, false, false},
	} {
		var v verdict
		for _, p := range c.history {
			for range p.count {
				v = v.next(p.own, p.partner)
			}
		}
		if v.warns != c.warns || v.drops() != c.drops {
			t.Errorf("%s: got %+v", name, v)
		}
	}
}

func TestMeterCountsRequestsThatHang(t *testing.T) {
	var m meter
	at := func(ms int) time.Time { return time.UnixMilli(int64(ms)) }
	m.add(at(0), false, 1<<20, 1)
	m.add(at(0), true, 0, 1)
	m.add(at(100), false, 1<<20, -1)
	m.add(at(500), false, 0, 1)
	if l := m.take(at(1000)); l != (load{Latency: 600 * time.Millisecond, Work: 9}) {
		t.Errorf("got %+v", l)
	}
	l := m.take(at(2000))
	if got, ok := parseLoad(l.append(nil)); got != (load{Latency: time.Second}) || !ok {
		t.Errorf("got %+v", got)
	}
}

func TestWeakRanges(t *testing.T) {
	now := time.Now()
	list := weakRanges{}.add(weak{core.Extent{Off: 10, Len: 10}, now.Add(time.Minute)})
	part, whole := core.Extent{Off: 12, Len: 2}, core.Extent{Len: 20}
	if !list.refuses(part, true, now) || list.refuses(part, false, now) || !list.refuses(whole, false, now) || list.refuses(whole, false, now.Add(time.Hour)) {
		t.Error("it refuses the wrong reads")
	}
	if list = list.without(part); len(list) != 2 || list.refuses(part, true, now) || list.refuses(whole, false, now) {
		t.Errorf("after a write it has %v", list)
	}
	for i := range int64(2 * maxWeak) {
		list = list.add(weak{Extent: core.Extent{Off: i, Len: 1}})
	}
	if len(list) != maxWeak {
		t.Errorf("it has %d", len(list))
	}
}
