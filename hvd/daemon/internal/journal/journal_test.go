package journal

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/sumline"
	"github.com/google/go-cmp/cmp"
)

var epoch = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func at(s int, vm, what string) api.Event {
	return api.Event{At: epoch.Add(time.Duration(s) * time.Second), VM: vm, What: what}
}

func whats(list []api.Event) string {
	var s []string
	for _, e := range list {
		s = append(s, e.What)
	}
	return strings.Join(s, " ")
}

func TestMergedByTime(t *testing.T) {
	j := Memory()
	j.Add(at(1, "", "one"), at(4, "", "four"))
	vm := []api.Event{at(2, "x", "two"), at(3, "x", "three"), at(5, "x", "five")}
	j.Add(vm...)
	j.Add(vm...) // a VM's process lists what it listed before
	if got, want := whats(j.List()), "one two three four five"; got != want {
		t.Errorf("events %q, want %q", got, want)
	}
}

func TestBounded(t *testing.T) {
	j := Memory()
	var all []api.Event
	for i := range Capacity + 50 {
		all = append(all, at(i, "x", fmt.Sprint(i)))
	}
	j.Add(all...)
	j.Add(all[:100]...) // what was dropped doesn't come back
	list := j.List()
	if len(list) != Capacity || list[0].What != "50" || list[Capacity-1].What != fmt.Sprint(Capacity+49) {
		t.Errorf("%d events, from %q to %q", len(list), list[0].What, list[len(list)-1].What)
	}
	if len(j.known) != Capacity {
		t.Errorf("%d identities for %d events", len(j.known), Capacity)
	}
	j.Add(api.Event{At: epoch.Add(time.Hour), VM: strings.Repeat("v", 1000), Reason: api.Reason(strings.Repeat("r", 1000)), What: strings.Repeat("w", 1<<20) + "\n"})
	list = j.List()
	if e := list[len(list)-1]; len(e.What) > 2000 || len(e.VM) > maxText || len(e.Reason) > maxText {
		t.Errorf("an event with %d and %d bytes of text", len(e.What), len(e.VM))
	}
}

// TestClockSetBack: a full journal keeps what happens afterwards, as its newest events.
func TestClockSetBack(t *testing.T) {
	const year = 365 * 24 * 3600
	j := Memory()
	for i := range Capacity {
		j.Add(at(i, "x", "before"))
	}
	for i := range 50 {
		j.Add(at(i-year, "x", "after"), at(0, "x", "before"))
	}
	if got := whats(j.List()[Capacity-51:]); got != "before"+strings.Repeat(" after", 50) {
		t.Errorf("the newest events are %s", got)
	}
}

// TestNoEventsOfTheFuture: such an event would be the newest for as long as it is kept.
func TestNoEventsOfTheFuture(t *testing.T) {
	r := NewReporter("a", Memory(), func(string) {})
	r.Keep(api.Event{At: time.Now().AddDate(1, 0, 0), What: "forged"}, api.Event{At: time.Now(), What: "true"})
	if got := whats(r.Events()); got != "true" {
		t.Errorf("events: %s", got)
	}
}

// TestNoUsersMadeUp: a VM's process can't blame a user.
func TestNoUsersMadeUp(t *testing.T) {
	r := NewReporter("a", Memory(), func(string) {})
	r.Keep(api.Event{At: time.Now(), What: "asked by user anna from 192.0.2.7: delete db"}, api.Event{At: time.Now(), What: "forged", User: "anna"})
	r.Keep(api.Event{At: time.Now(), What: "user anna was added, as admin", Values: api.ValuesOf()})
	r.Keep(api.Event{At: time.Now(), What: "forged", Reason: api.ReasonUserAdded, Values: api.ValuesOf("user", "anna")})
	r.Emit(api.EventUser, api.ReasonUserAdded, "", "user", "otto", "role", "viewer")
	if got := whats(r.Events()); got != "user otto was added, as viewer" {
		t.Errorf("events: %s", got)
	}
}

// TestEmit: an event keeps its values in the file, beside the line that older releases read.
func TestEmit(t *testing.T) {
	var logged string
	r := NewReporter("a", Memory(), func(line string) { logged = line })
	r.Emit(api.EventDisk, api.ReasonDiskAdded, "db", "disk", "root", "bytes", 512)
	r.Emit(api.EventCommand, api.ReasonDeleted, "db")
	for i, want := range []string{
		`"what":"disk root was added, 512 bytes","reason":"disk-added","values":{"bytes":"512","disk":"root"}}`,
		`"what":"deleted","reason":"deleted","values":{}}`,
	} {
		e, again := r.Events()[i], api.Event{}
		err := read(bytes.NewReader(encode(e)), func(e api.Event) { again = e })
		if !strings.Contains(string(encode(e)), want) || err != nil || again != e {
			t.Errorf("%s is read as %+v: %v", encode(e), again, err)
		}
	}
	if logged != "VM db: deleted" {
		t.Errorf("the log has %q", logged)
	}
}

// TestValuesAreBounded: whatever a VM's process makes up fits into a record, as lines of text.
func TestValuesAreBounded(t *testing.T) {
	for _, size := range []int{3, 1 << 16} {
		long := strings.Repeat("<", 1<<16) // JSON takes six bytes for each
		values := []any{long, "x", "\x1b", "x"}
		for i := range 1000 {
			values = append(values, i, "\x1b\n\xff"+long[:size])
		}
		j := Memory()
		j.Add(api.Event{At: epoch, VM: long, Cause: long, What: long, Values: api.ValuesOf(values...)})
		n := 0
		for name, value := range j.List()[0].Values.All() {
			if n++; name != api.OneLine(name) || value != api.OneLine(value) {
				t.Errorf("%q is %q", name, value)
			}
		}
		if n == 0 || n > maxValues || j.size > maxRecord {
			t.Errorf("%d values, in a record of %d bytes", n, j.size)
		}
	}
}

// FuzzRead: whatever a file holds, it is read, and what was read is written so that it is read again.
func FuzzRead(f *testing.F) {
	whole := encode(at(1, "db", "a"))
	f.Add(whole)
	f.Add(whole[:len(whole)-1])
	f.Add(append(whole[:len(whole)/2:len(whole)/2], whole...))
	f.Add([]byte("\n\n00000000 \n00000000 {}\n"))
	f.Add(sumline.Append(nil, []byte(`{"at":"9999-12-31T23:59:59-24:00","what":"a"}`)))
	f.Add(bytes.Repeat([]byte("y"), 3*maxRecord))
	f.Add(sumline.Append(nil, []byte(`{"at":"2026-01-02T15:04:05Z","values":{"a":" \n","":"b"}}`)))
	f.Fuzz(func(t *testing.T, b []byte) {
		j := Memory()
		fill := func(e api.Event) { j.insert(e) }
		if err := read(bytes.NewReader(b), fill); err != nil {
			t.Fatal(err)
		}
		var again bytes.Buffer
		for i, r := range j.held {
			if i > 0 && goesBefore(r.e, j.held[i-1].e) {
				t.Fatal("events aren't in the order of their times")
			}
			again.Write(r.line)
		}
		k := Memory()
		if err := read(&again, func(e api.Event) { k.insert(e) }); err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(j.List(), k.List()); d != "" {
			t.Fatalf("written and read (-written +read):\n%s", d)
		}
	})
}
