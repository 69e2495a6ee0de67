package core

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/tier"
)

// mutation breaks a rule by editing the source. Two edit the search instead: a host that acts on a
// refusal, and a witness that is restored and not polled. Search names a set of bounds, or is the
// name of a test for what the search doesn't model: generations at the host, and release 0.3.0.
type mutation struct {
	name, search, file string
	edits              []string // pairs of old and new text
}

var mutations = []mutation{
	{"silence is enough", "votes", "node.go", []string{
		"func (n *Node) Disconnected() {", "func (n *Node) Disconnected() {\nif n.h.State == Paired && n.next == nil { n.becomeSole() }",
	}},
	{"a grant counts after yielding", "votes", "roles.go", []string{"c.Term == n.h.Term && n.h.State == Paired", "c.Term == n.h.Term"}},
	{"a grant counts in a later term", "votes", "roles.go", []string{"c.Term == n.h.Term && ", ""}},
	{"a refused host writes Behind", "votes", "automaton_test.go", []string{
		"case inRefused:", "case inRefused:\nif _, needed := n.Claim(); needed { n.yield(); n.advance() }",
	}},
	{"Behind is announced before it is durable", "saves", "roles.go", []string{
		"n.become(Behind)", "n.become(Behind)\nh := *n.next\nn.env.Send(Message{Kind: state, Header: &h, Data: n.marks.want})",
	}},
	{"either host may yield unasked", "saves", "roles.go", []string{"n.env.Send(Message{Kind: leave})", "n.yield()"}},
	{"the leader yields before the follower is Paired", "saves", "roles.go", []string{
		"case l.role == Leading && (", "case l.role == pairing && n.leaving:\nn.yield()\ncase l.role == Leading && (",
	}},
	{"the witness accepts an older term", "votes", "vote.go", []string{"c.Term > w.Term", "c.Term != w.Term"}},
	{"a pairing keeps the term", "votes", "resync.go", []string{"h.Term = max(h.Term, n.link.pass.voted) + 1", ""}},
	{"the follower is Paired before the leader", "saves", "resync.go", []string{
		"voter, false\n", "voter, false\nn.env.Send(Message{Kind: pair, Header: &h})\n",
	}},
	{"a reinstalled witness votes", "votes", "vote.go", []string{"c.Voter != w.ID", "false"}},
	{"the witness is restored from a backup", "votes", "search_test.go", []string{"s.witness+1, 0, 0", "s.witness, 0, 0"}},
	{"a blank disk's consent counts", "swaps", "roles.go", []string{"p.Disk == n.h.Partner && ", ""}},
	{"consent from a later term counts", "swaps", "roles.go", []string{"p.Disk == n.h.Partner && p.Term <= n.h.Term", "p.Disk == n.h.Partner"}},
	{"reads don't wait for the follower", "flush", "requests.go", []string{
		"\t\tn.confirm(o, ping)\n\tcase Swap:", "\tcase Swap:",
		"n.h.State == Paired && role != Leading {", "n.h.State == Paired && role != Leading && role != Detached {",
	}},
	{"the follower doesn't flush", "flush", "node.go", []string{"case m.Kind == ping:", "case m.Kind == ping || m.Kind == Flush:"}},
	{"the follower pairs without a flush", "flush", "node.go", []string{
		"n.env.Start(&Job{Kind: Flush})", "if n.link.role == Receiving { n.Done(&Job{}, true) } else { n.env.Start(&Job{Kind: Flush}) }",
	}},
	{"a flush clears the marks of later writes", "queue", "marks.go", []string{"m.fine[c] = m.touched[c]", "m.fine[c] = 0"}},
	{"no mirroring during a resync", "queue", "requests.go", []string{"role == Resyncing || role == pairing", "o.Kind != Write && (role == Resyncing || role == pairing)"}},
	{"the resync takes no range lock", "queue", "requests.go", []string{"return (o.writes() || other.writes())", "return o.writes() && other.writes()"}},
	{"another disk gets only the marked chunks", "shelf", "generations.go", []string{"return other.Disk == s.Partner &&", "return other.Disk != s.Partner ||"}},
	{"the resync set is kept in memory only", "shelf", "resync.go", []string{"n.marks.add(0, n.h.Size)", "for c := range n.marks.fine { n.marks.fine[c] = 1 }"}},
	{"only a Sole disk marks", "chunks", "requests.go", []string{
		"if r.writes() {", "if r.writes() && n.h.State == Sole {",
		"o.writes() && !n.marks.durable(o.Off, o.Len)", "false",
	}},
	{"marks are cleared while Sole", "chunks", "requests.go", []string{"case l.role == Leading:", "case true:"}},
	{"the returning disk's marks are ignored", "chunks", "resync.go", []string{"l.merged, n.resumes = l.peer.marks,", "l.merged, n.resumes = nil,"}},
	{"the host's memory is ignored", "host", "node.go", []string{"h.Gen < remembered", "false"}},
	{"a stale disk announces its state", "host", "roles.go", []string{" || h.Stale && (h.State != Behind || p == nil || p.State != Sole)", " || p != p"}},
	{"a stale disk gets the vote", "host", "roles.go", []string{"!n.leaving && !n.h.Stale", "!n.leaving", "n.next == nil && !n.h.Stale", "n.next == nil"}},
	{"a stale Sole disk serves", "host", "roles.go", []string{"!n.h.Conflict && !n.h.Stale", "!n.h.Conflict"}},
	{"a stale disk isn't marked whole", "host", "generations.go", []string{"n.marks.add(0, h.Size)", ""}},
	{"being stale isn't durable", "host", "header.go", []string{"decode(trailer, &s.Trailer)", "decode(trailer, &s.Trailer)\ns.Stale = false"}},
	{"generations aren't compared", "disk", "generations.go", []string{"s.Shared < seen.Shared", "false"}},
	{"a disk doesn't heed its partner's evidence", "disk", "roles.go", []string{"case own.stale(p):", "case false:"}},
	{"a stale disk's state counts", "disk", "roles.go", []string{"own.State == Paired && !p.stale(own)", "own.State == Paired"}},
	{"marks go before the follower's generation is durable", "disk", "requests.go", []string{"rounds: 2", "rounds: 1"}},
	{"the follower doesn't note the leader's generation", "disk", "generations.go", []string{"n.see(uint64(m.Off))", ""}},
	{"a resync has no generations", "disk", "resync.go", []string{"Resyncing, nil, l.modern", "Resyncing, nil, false", "l.modern && !l.covered", "false"}},
	{"the follower forgets recent writes", "partner", "generations.go", []string{"n.marks.merge(recent)", "_ = recent"}},
	{"the follower keeps only one generation of writes", "TestYoungestImage", "generations.go", []string{"l.recent[0], l.recent[1] = l.recent[1], l.recent[0]", ""}},
	{"an image may win the tie", "partner", "roles.go", []string{"other.Counts && s.Unbroken != other.Unbroken", "false"}},
	{"a generation counts before it is durable", "counts", "generations.go", []string{"n.see(uint64(m.Off))", "n.see(uint64(m.Off) + 1)"}},
	{"a missed pairing means a whole comparison", "counts", "resync.go", []string{"h.Lead = h.Term - n.link.term", ""}},
	{"a conflict is forgotten", "owner", "header.go", []string{"decode(trailer, &s.Trailer)", "decode(trailer, &s.Trailer)\ns.Conflict = false"}},
	{"a Sole disk doesn't keep its vote stored", "owner", "roles.go", []string{"if n.h.State == Sole && !n.h.Stale", "if n.h.Forced && !n.h.Stale"}},
	{"a tick doesn't reach the host's memory", "TestManySeeds", "generations.go", []string{"Kind: tick}, rounds: 1", "Kind: tick}, rounds: 0"}},
	{"a disk catches up by itself", "TestManySeeds", "generations.go", []string{"o.rounds-1, n.shares()", "o.rounds-1, true"}},
	{"a forced disk stays stale", "TestManySeeds", "generations.go", []string{"!s.Forced && s.lags(other)", "s.lags(other)"}},
	{"a new term ignores the witness's", "TestManySeeds", "resync.go", []string{"max(h.Term, n.link.pass.voted)", "h.Term"}},
	{"release 0.3.0 gets ticks", "TestManySeeds", "resync.go", []string{"Leading, nil, l.modern,", "Leading, nil, true,"}},
	{"release 0.3.0 counts as generation 0", "TestManySeeds", "generations.go", []string{"s.Counts && s.Shared", "s.Shared"}},
	{"a tie with release 0.3.0 has the new rule", "TestManySeeds", "roles.go", []string{"other.Counts && ", ""}},
	{"an older term is covered", "TestMeetings", "generations.go", []string{" && other.Term+s.Lead >= s.Term", ""}},
	{"an older term is no evidence", "TestMeetings", "generations.go", []string{"s.Term < other.Term && !s.Partial", "false"}},
	{"a term that was seen is no evidence", "TestMeetings", "generations.go", []string{"s.Term < seen.Term || ", ""}},
	{"a forced image is covered", "TestMeetings", "generations.go", []string{" && !s.lags(other)", ""}},
	{"a Sole image's writes are overwritten", "TestMeetings", "roles.go", []string{"n.discredit(own.State == Sole)", "n.discredit(false)"}},
	{"a stale disk wins a conflict", "TestMeetings", "roles.go", []string{"p.State == Sole && !p.stale(own)", "p.State == Sole"}},
	{"a resync clears what it has yet to compare", "resume", "marks.go", []string{"m.fine[c] |= todo[c]", ""}},
	{"a resync clears what its flush has missed", "TestManySeeds", "resync.go", []string{"n.marks.touch(c, blocks)", ""}},
	{"a resync without generations clears marks", "TestOldFollower.*", "requests.go", []string{" && o.pass == l.pass:", ":"}},
	{"the marks still cover the former partner", "TestFormerPartner.*", "resync.go", []string{"l.modern && !l.covered", "false"}},
	{"the follower's marks go before the leader has them", "slow", "generations.go", []string{" && n.marks.holds(l.merged)", ""}},
	{"the marks of any partial disk are ignored", "TestManySeeds", "resync.go", []string{" || l.peer.Disk != n.resumes", ""}},
	{"a new partner in the header ends the waits for it", "TestManySeeds", "roles.go", []string{"waiting for that one\n\t\treturn", "waiting for that one"}},
	{"a resync clears no marks", "TestResyncIsResumed", "requests.go", []string{"n.marks.sweep(o.all, l.pass.todo)", ""}},
	{"the follower keeps its marks", "TestResyncIsResumed", "node.go", []string{"n.link.role == Receiving && n.marks.count > 0", "false"}},
	{"an image doesn't pass its disk", "TestCurrentDiskReturns.*", "generations.go", []string{"max(n.record.Shared, uint64(m.Off)) + 1", "max(n.record.Shared+1, uint64(m.Off))"}},
	{"a follower doesn't catch up", "TestCurrentDiskReturns.*", "generations.go", []string{"return max(n.record.Shared, n.link.shared)", ""}},
	{"generations count only within a term", "TestCurrentDiskReturns.*", "generations.go", []string{"s.Counts && s.Shared", "s.Term == seen.Term && s.Counts && s.Shared"}},
	{"a resync fetches what it hasn't compared", "TestManySeeds", "requests.go", []string{" && !n.link.pass.pending(n.marks.Geometry, o.extent())", ""}},
	{"a mend needs no proof", "TestManySeeds", "requests.go", []string{"o.From == nil || n.fallback.vouches(o.From, o.extent(), n.record.Shared)", "true"}},
	{"a former partner has later writes", "mends", "fallback.go", []string{"f.ahead.overlaps(e) || ", ""}},
	{"a former partner has unflushed writes", "mends", "fallback.go", []string{" || slices.ContainsFunc(f.unflushed, e.Overlaps)", ""}},
	{"a disk that has missed the pairing vouches", "mends", "fallback.go", []string{" || d.Term != f.parted.Term", ""}},
	{"a forced disk knows what its partner lacks", "TestVouches", "roles.go", []string{"n.h.State == Paired && h.State == Sole", "h.State == Sole"}},
	{"an image vouches", "TestVouches", "fallback.go", []string{"return f.covers(", "return true || f.covers("}},
	{"a resync ends the partner's proof", "TestVouches", "fallback.go", []string{"own.Shared = shared", ""}},
	{"an image vouches once it is being resynced", "TestVouches", "resync.go", []string{"f.parted = nil", ""}},
	{"a resync overwrites a disputed block", "dispute", "resync.go", []string{"case n.disputed(o.extent()) && ", "case false && "}},
	{"a disputed block misses writes", "dispute", "resync.go", []string{"n.fallback.lacks(Extent{o.Off + at, sector})", "false"}},
	{"a disputed block is skipped without proof", "dispute", "resync.go", []string{"o.Err = errDisputed", ""}},
	{"a scrub trusts a run that a write has passed", "TestManySeeds", "resync.go", []string{"o.passed || ", ""}},
	{"a follower keeps its size", "growth", "resync.go", []string{"max(h.Size, m.Header.Size)", "h.Size"}},
	{"a follower that missed the growth can't follow", "growth", "resync.go", []string{"h.Size = max(h.Size, l.peer.Size)", ""}},
	{"a durable write isn't durable on the leader", "relayed", "durable.go", []string{"n.onDisk(o, DurableWrite, o.Data)", "n.onDisk(o, Write, o.Data)"}},
	{"a durable write isn't durable on the follower", "relayed", "node.go", []string{"j.number = n.link.durables.begin()", "j.number, j.Durable = n.link.durables.begin(), false"}},
	{"the follower doesn't hold the answer", "relayed", "node.go", []string{"j.number = n.link.durables.begin()", "j.number = n.link.durables.begin()\nn.env.Release(j.number)"}},
	{"the leader doesn't have the answer held", "relayed", "durable.go", []string{"o.After = o.number", ""}},
	{"the leader's own initiators are answered early", "relayed", "durable.go", []string{"o.Relayed && ", ""}},
	{"the leader answers before its disk is done", "relayed", "durable.go", []string{"n.onPartner(o, m)", "n.onPartner(o, m)\nn.answerEarly(o)"}},
	{"the follower never releases an answer", "relayed", "node.go", []string{"ok && j.number != 0", "false"}},
	{"a failed write releases its answer", "TestManySeeds", "node.go", []string{"\t\tn.jobs--\n", "n.jobs--\nif j.number != 0 && j.link == n.link { n.env.Release(n.link.durables.end(j.number)) }\n", "ok && j.number != 0", "false"}},
	{"an early answer unlocks the range", "early", "requests.go", []string{"if earlier.blocks(o) {", "if earlier.blocks(o) && !earlier.answered {"}},
	{"a later write releases an earlier one's answer", "TestManySeeds", "durable.go", []string{"len(d.running) > 0", "false"}},
	{"an early answer is held for an earlier write", "TestManySeeds", "durable.go", []string{"o.After = o.number", "o.After = max(o.number-1, 1)"}},
	{"a Sole disk's early answer leaves its partner vouching", "vouched", "durable.go", []string{"n.fallback.wrote(o.extent(), false)", ""}},
	{"a durable write counts as a flush", "TestManySeeds", "requests.go", []string{"if o.Kind == Flush || o.Kind == clean &&", "if o.Kind == Flush || o.Kind == DurableWrite || o.Kind == clean &&"}},
	{"release 0.3.0 gets durable writes", "TestManySeeds", "durable.go", []string{"case l.modern:", "case true:"}},
	{"release 0.3.0 gets no flush after a durable write", "TestManySeeds", "requests.go", []string{"finishing\n\t\t\tn.flush(o)", "finishing\n\t\t\tn.onDisk(o, Flush, nil)"}},
	{"the winner's image ends a conflict", "TestMeetings", "roles.go", []string{" && p.Disk != n.h.Partner:", ":"}},
}

func (m mutation) apply(t *testing.T) string {
	t.Helper()
	source, err := os.ReadFile(m.file)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(m.edits); i += 2 {
		if n := strings.Count(string(source), m.edits[i]); n != 1 {
			t.Errorf("%s: %s has %q %d times", m.name, m.file, m.edits[i], n)
		}
	}
	return strings.NewReplacer(m.edits...).Replace(string(source))
}

// TestMutationsApply notices at once when a change of the source outdates a mutation.
func TestMutationsApply(t *testing.T) {
	for _, m := range mutations {
		m.apply(t)
	}
}

// TestMutations shows that each rule is needed, and that the search would notice its loss.
func TestMutations(t *testing.T) {
	tier.In(t, "nightly")
	violation := regexp.MustCompile(`violates ".*|seed \d+: .*|meets .*, want .*|panic: the (disks differ|pair doesn.t .*)|unexpected: .*`)
	for _, m := range mutations {
		t.Run(m.name, func(t *testing.T) {
			dir := t.TempDir()
			mutant, overlay := filepath.Join(dir, m.file), filepath.Join(dir, "overlay.json")
			list, _ := json.Marshal(map[string]any{"Replace": map[string]string{m.file: mutant}})
			for path, content := range map[string]string{mutant: m.apply(t), overlay: string(list)} {
				if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			run := "^TestSearch$/^" + m.search + "$"
			if strings.HasPrefix(m.search, "Test") {
				run = "^" + m.search + "$"
			}
			out, _ := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-overlay", overlay, "-run", run).CombinedOutput()
			if !violation.Match(out) {
				t.Fatalf("not found:\n%s", out)
			}
			t.Logf("%s", violation.Find(out))
		})
	}
}
