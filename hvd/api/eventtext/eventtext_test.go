package eventtext

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// TestExplain reads events as journals have them, and compares what people are told.
func TestExplain(t *testing.T) {
	datadriven.RunTest(t, "testdata/events", func(t *testing.T, d *datadriven.TestData) string {
		partner := "bert"
		if d.HasArg("alone") {
			partner = ""
		}
		var b strings.Builder
		for _, line := range strings.Split(d.Input, "\n") {
			var e api.Event
			if err := json.Unmarshal([]byte(line), &e); err != nil {
				d.Fatalf(t, "%v", err)
			}
			e = Explain(e, partner)
			fmt.Fprintf(&b, "%s: %s\n", e.Importance, e.Text)
			for _, more := range []string{e.Meaning, e.Cure} {
				if more != "" {
					fmt.Fprintf(&b, "  %s\n", more)
				}
			}
		}
		return b.String()
	})
}

// TestReleasedLines: events that a host of an older release recorded, or sends, get their codes from their lines.
func TestReleasedLines(t *testing.T) {
	datadriven.RunTest(t, "testdata/released", func(t *testing.T, d *datadriven.TestData) string {
		e := api.Event{VM: "db"}
		d.MaybeScanArgs(t, "from", &e.From)
		d.MaybeScanArgs(t, "role", &e.Role)
		var b strings.Builder
		for line := range strings.SplitSeq(d.Input, "\n") {
			e.What = line
			got := Recognize(e)
			fmt.Fprintln(&b, strings.TrimSpace(fmt.Sprintf("%s %s", cmp.Or(got.Reason, "-"), got.CauseReason)))
		}
		return b.String()
	})
}

// TestReleasedEvents has events as release d9dcef3f wrote them in its tests and its simulator. Each
// gets a whole sentence, and the same one without its codes, as release fcf4b15 would have written
// it.
func TestReleasedEvents(t *testing.T) {
	datadriven.RunTest(t, "testdata/d9dcef3f", func(t *testing.T, d *datadriven.TestData) string {
		var b strings.Builder
		for text := range strings.Lines(d.Input) {
			var e api.Event
			if err := json.Unmarshal([]byte(text), &e); err != nil {
				d.Fatalf(t, "%v", err)
			}
			got := Explain(e, "b")
			e.Reason, e.CauseReason = "", ""
			if first := Explain(e, "b"); got.Text == line(e) || first.Text != got.Text || first.Reason != got.Reason {
				t.Errorf("got %+v, and without codes %+v", got, first)
			}
			fmt.Fprintf(&b, "%s: %s\n", got.Importance, got.Text)
		}
		return b.String()
	})
}

// TestReasonsAlone has the events whose line is one of the protocol's faults.
func TestReasonsAlone(t *testing.T) {
	for f := pair.Crashed; f <= pair.Reset; f++ {
		for _, roles := range [][2]pair.Role{{pair.Gating, pair.Alone}, {pair.Seeding, pair.Alone}, {pair.Alone, pair.Stopping}, {pair.Receiving, pair.Standby}} {
			stops := f == pair.Shutdown || f == pair.Unbootable || f == pair.Reset
			halts := f == pair.Crashed || f == pair.Diverge
			if stops != (roles[1] == pair.Stopping) || halts != (roles[1] == pair.Standby) {
				continue
			}
			e := Explain(api.Event{VM: "db", From: roles[0].String(), Role: roles[1].String(), What: f.String()}, "bert")
			if strings.HasPrefix(e.Text, "db: ") || e.Text == "" {
				t.Errorf("%v, %v: no sentence", roles, f)
			}
		}
	}
}

var placeholder = regexp.MustCompile(`\{(\w*)\}`)

// sample is a new event that fits a sentence, with each value that its line has and no other.
func sample(s Sentence) api.Event {
	e := api.Event{Host: "anna", VM: "db", Reason: s.Reason, CauseReason: s.Cause}
	p := pair.Event{Reason: s.Reason, CauseReason: s.Cause}
	if s.Cause == "" {
		p.Cause = "a cause"
	} else if trueCauses[s.Cause] != "" {
		p = Because(p, s.Cause)
	}
	template := p.Render().What // without values it shows their names
	own := slices.IndexFunc(sentences, func(s Sentence) bool { return s.fits(e) && s.Line != "" })
	if own >= 0 {
		template = sentences[own].Line
	}
	for _, m := range placeholder.FindAllStringSubmatch(template, -1) {
		switch name := m[1]; {
		case name == "why" && s.Reason == api.ReasonDiskWaits:
			e.CauseReason = cmp.Or(s.Cause, api.ReasonStorageNoWrites)
		case name == "why":
			e.CauseReason = cmp.Or(s.Cause, pair.ReasonCopyCrashed)
		case name != "vm":
			e.Values = e.Values.With(name, strings.ToUpper(name))
		}
	}
	if own >= 0 {
		return Render(e)
	}
	p.Values = e.Values.With()
	p = p.Render()
	e.What, e.Cause, e.Values = p.What, p.Cause, p.Values
	if s.Cause == "" && !strings.Contains(e.What, e.Cause) {
		e.Cause = ""
	}
	return e
}

// TestSentences: each sentence can be reached, and needs no value that its event's line lacks. An
// emitter that leaves one of those out fails in Render, in ftlink/pair's TestReasons or in the
// simulator.
func TestSentences(t *testing.T) {
	dialect := regexp.MustCompile(`\b(seed\w*|cop(y|ies) (of|on)|page|cure|mend|shuts? \w+ out|go(es)? on|anew|effects|LSN|epoch)\b`)
	for i, s := range sentences {
		e := sample(s)
		if first := slices.IndexFunc(sentences, func(o Sentence) bool { return o.fits(e) }); first != i {
			t.Errorf("%s %s is hidden by an earlier sentence", s.Reason, s.Cause)
		}
		if e.What == "" || strings.ContainsAny(e.What, "{[") {
			t.Errorf("%s %s has the line %q", s.Reason, s.Cause, e.What)
		}
		for _, template := range []string{s.Text, s.Meaning, s.Cure} {
			text := fill(template, wording(e, "bert", e.Values))
			if template != "" && !strings.HasSuffix(text, ".") || dialect.MatchString(text) {
				t.Errorf("%s %s: %q with %v gives %q", s.Reason, s.Cause, template, e.Values, text)
			}
		}
		if (s.Importance == outage || s.Importance == risk) && s.Cure == "" {
			t.Errorf("%s %s is a problem, and has no fix", s.Reason, s.Cause)
		}
	}
}

// TestLines pins the lines that scripts match. Where a release wrote the same line, that must give
// the same sentence without its values, as after a rollback, which drops them from events.log.
func TestLines(t *testing.T) {
	var b strings.Builder
	for _, s := range sentences {
		e := sample(s)
		old := e
		old.Values = api.Values{}
		got, want := Explain(old, "PEER"), Explain(e, "PEER")
		fmt.Fprintf(&b, "%s: %s", strings.TrimSpace(fmt.Sprint(s.Reason, " ", s.Cause)), e.What)
		if got.Text == line(e) {
			b.WriteString(" (no pattern)")
		} else if got.Text != want.Text {
			t.Errorf("%q gives %q, and with its values %q", e.What, got.Text, want.Text)
		}
		if b.WriteString("\n"); got.Importance != want.Importance {
			t.Errorf("%q is %s without its values, want %s", e.What, got.Importance, want.Importance)
		}
	}
	datadriven.RunTest(t, "testdata/lines", func(*testing.T, *datadriven.TestData) string { return b.String() })
}

// TestValuesStayText: a new event isn't parsed, whatever its values and its line look like.
func TestValuesStayText(t *testing.T) {
	const disk = "x of VM {vm} is a copy of disk [{here}] of VM y"
	e := Render(api.Event{VM: "db", Reason: api.ReasonDiskCopied, Values: api.ValuesOf(
		"disk", disk, "source_disk", "root", "source_vm", "web", "vm", "forged", "here", "forged")})
	if want := "disk " + disk + " is a copy of disk root of VM web"; e.What != want {
		t.Errorf("got %q, want %q", e.What, want)
	}
	if got, want := Explain(e, "").Text, "Disk root of web was copied to disk "+disk+" of db."; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	e = api.Event{VM: "db", Reason: api.ReasonDiskDeleted, What: "disk root was deleted", Values: api.ValuesOf()}
	if got := Explain(e, "").Text; got != "db: disk root was deleted." {
		t.Errorf("a value was taken from the line of a new event: %q", got)
	}
}

func TestOmittedValueFailsTests(t *testing.T) {
	for _, e := range []api.Event{
		{Reason: api.ReasonDiskAdded, Values: api.ValuesOf("disk", "root")},
		{Reason: api.ReasonProcessFailed, Values: api.ValuesOf("status", "1", "when", "at once")},
		{Reason: api.ReasonDiskWaits, Values: api.ValuesOf("disk", "root")},
		{Reason: "unknown"},
	} {
		func() {
			defer func() { _ = recover() }()
			t.Errorf("%s was rendered as %q", e.Reason, Render(e).What)
		}()
	}
}

// FuzzExplain has events of partners and VMs' processes that say anything.
func FuzzExplain(f *testing.F) {
	f.Add([]byte(`{"vm":"db","what":"won SOLO(3, a)"}`), "{there}")
	f.Add([]byte(`{"vm":"{why}","what":"{vm}; effects wait until the block is won"}`), "b")
	f.Add([]byte(`{"reason":"boot-loop","values":{"boots":"[{","console":"\u0000","why":"]"}}`), "b")
	f.Fuzz(func(t *testing.T, text []byte, partner string) {
		var e api.Event
		if json.Unmarshal(text, &e) != nil {
			return
		}
		if got := Explain(e, partner); got.Text == "" || got.What != e.What || got.VM != e.VM || got.Values != e.Values {
			t.Errorf("%+v became %+v", e, got)
		}
	})
}
