package core

import (
	"encoding/binary"
	"reflect"
	"slices"
)

// The search needs to copy and compare millions of nodes. So it numbers the states of a real Node,
// and runs it only once for each state and input, by replaying the inputs that led there.

// tiny has a chunk of one byte.
var tiny = Geometry{Sector: 1, Block: 1, Blocks: 1, Run: 1, Page: 1}

type u8 = uint8

// header is a Header with small IDs, the record and the dirty map.
type header struct {
	disk, partner, voter, term, lead, marks u8
	state                                   State
	partial, forced, stale, conflict        bool
	small                                   bool // it has one chunk, and can grow
	record
}

// record leaves Gen out, which would grow with each boot. A node always boots with 0.
type record struct{ shared, seenDisk, seenTerm, seenShared u8 }

func (a *automaton) header(h Header) header {
	return header{
		disk: h.Disk[0], partner: h.Partner[0], voter: h.Voter[0], term: u8(h.Term), lead: u8(h.Lead),
		state: h.State, partial: h.Partial, forced: h.Forced, stale: h.Stale, conflict: h.Conflict, small: h.Size < int64(a.chunks),
	}
}

func (h header) stored(size int64) Stored {
	if h.small {
		size = 1
	}
	return Stored{
		Header: Header{
			Disk: ID{h.disk}, Partner: ID{h.partner}, Voter: ID{h.voter}, Term: uint64(h.term), Size: size, BlockSize: 512,
			State: h.state, Partial: h.partial, Forced: h.forced, Trailer: Trailer{Lead: uint64(h.lead), Stale: h.stale, Conflict: h.conflict},
		},
		Record: Record{Shared: uint64(h.shared), Seen: Position{ID{h.seenDisk}, uint64(h.seenTerm), uint64(h.seenShared)}},
	}
}

type inputKind u8

const (
	inBoot inputKind = iota // with the generation that the host remembers in value
	inConnected
	inDisconnected
	inReceive
	inDone // of the pending job at index, which has read value
	inSubmit
	inCompare
	inPair // with the voter in value
	inClean
	inTick
	inForce
	inLeave
	inNewTerm
	inFail
	inGrow
	inGranted
	inRefused
)

type input struct {
	kind         inputKind
	request      Kind
	index, value u8
	slot         u8
	relayed      bool
	message      uint16
	header       // to boot with; for a grant, its claim
}

// output is a call of Env, other than Start.
type output struct {
	message               uint16
	hangUp, serve, answer bool
	ok                    bool // of serve and answer
	slot, after, released u8
}

// pendingJob is a Job as the disk sees it.
type pendingJob struct {
	kind                  Kind
	chunk, value          u8
	meta, isMap, isRecord bool
	durable               bool // a write of data
	header                header
}

type nodeState struct {
	parent    uint32
	by        input
	view      View
	claim     bool
	holds     Claim
	uncovered bool // its resync compares everything
	cleaning  bool
	pass      Progress
	summing   bool // also for a resync that has ended
	jobs      []pendingJob
	fallback  *fallback
}

type transition struct {
	to  uint32
	out []output
}

type edge struct {
	from uint32
	input
}

type automaton struct {
	chunks      u8
	frozen      bool         // nodes keep no evidence of put-backs, so that cleans can be unlimited
	remembers   bool         // nodes keep their fallback
	disputes    bool         // the first chunk is disputed
	states      []*nodeState // 0 is before the boot
	numbers     map[string]uint32
	transitions map[edge]transition
	messages    []string // 0 is none
	messageIDs  map[string]uint16
}

func newAutomaton(chunks u8, frozen bool) *automaton {
	return &automaton{
		chunks: chunks, frozen: frozen, states: []*nodeState{{}}, numbers: map[string]uint32{}, transitions: map[edge]transition{},
		messages: []string{""}, messageIDs: map[string]uint16{},
	}
}

func (a *automaton) step(from uint32, in input) transition {
	if t, ok := a.transitions[edge{from, in}]; ok {
		return t
	}
	path := []input{in}
	for at := from; at != 0; at = a.states[at].parent {
		path = append(path, a.states[at].by)
	}
	r := &replay{a: a}
	for i, in := range slices.Backward(path) {
		r.last = i == 0
		r.give(in)
		r.forget()
	}
	f := fingerprint{seen: map[uintptr]int{}}
	f.add(reflect.ValueOf(r.node))
	f.add(reflect.ValueOf(r.jobs))
	to, ok := a.numbers[string(f.b)]
	if !ok {
		to = uint32(len(a.states))
		a.numbers[string(f.b)], a.states = to, append(a.states, r.describe(from, in))
	}
	t := transition{to, r.out}
	a.transitions[edge{from, in}] = t
	return t
}

// replay is a real node, and its Env.
type replay struct {
	a    *automaton
	node *Node
	jobs []*Job
	last bool // outputs count only for the last input
	out  []output
}

func (r *replay) give(in input) {
	switch n := r.node; in.kind {
	case inBoot:
		r.node = New(r, tiny, in.stored(int64(r.a.chunks)), []byte{in.marks}, uint64(in.value))
		if r.a.disputes {
			r.node.Dispute([]Extent{{0, 1}})
		}
	case inConnected:
		n.Connected()
	case inDisconnected:
		n.Disconnected()
	case inReceive:
		m, err := ParseMessage([]byte(r.a.messages[in.message]))
		if err != nil {
			panic(err)
		}
		n.Receive(m)
	case inDone:
		j := r.jobs[in.index]
		r.jobs = slices.Delete(r.jobs, int(in.index), int(in.index)+1)
		if j.Kind == Sum || j.Kind == Read {
			j.Data = []byte{in.value}
			j.Sums = tiny.Sums(j.Key, j.Data)
		}
		n.Done(j, true)
	case inSubmit:
		request := &Request{Kind: in.request, Relayed: in.relayed, Caller: in.slot}
		if request.writes() {
			request.Off, request.Len, request.Data = int64(in.index), 1, []byte{in.value}
		}
		n.Submit(request)
	case inCompare:
		n.Compare()
	case inPair:
		n.Pair(ID{in.value}, 0)
	case inClean:
		n.Clean(true)
	case inTick:
		n.Tick(0)
	case inForce:
		_ = n.Force(true) // a refusal changes nothing
	case inLeave:
		n.Leave(in.value == 1)
	case inNewTerm:
		n.NewTerm()
	case inFail:
		n.Fail()
	case inGrow:
		n.Grow(int64(r.a.chunks))
	case inGranted:
		n.Granted(Claim{Disk: ID{in.disk}, Voter: ID{in.voter}, Term: uint64(in.term)})
	case inRefused: // a node isn't even told
	}
}

// forget erases what only multiplies the states.
func (r *replay) forget() {
	n, l := r.node, r.node.link
	if l.role == Detached {
		l.partner, l.term, l.shared, l.modern, l.covered, l.merged = ID{}, 0, 0, false, false, nil
	}
	if !r.a.remembers {
		n.fallback = newFallback(tiny)
	}
	if r.a.frozen {
		n.record, n.unbroken, n.resumes = Record{}, false, ID{}
		clear(l.recent[0])
	}
}

func (r *replay) describe(parent uint32, by input) *nodeState {
	s := &nodeState{parent: parent, by: by, view: r.node.View(), cleaning: r.node.Cleaning()}
	_, s.claim = r.node.Claim()
	s.holds, s.fallback = r.node.Holds(), new(r.node.fallback)
	s.uncovered = s.view.Role == inviting && !r.node.link.covered
	s.pass, _ = r.node.Progress()
	s.summing = slices.ContainsFunc(r.node.ops, func(o *op) bool { return o.Kind == Sum })
	for _, j := range r.jobs {
		p := pendingJob{kind: j.Kind, chunk: u8(j.Off - StoreOffset), isMap: j.Off == MapOffset}
		p.meta, p.durable = j.Durable && j.Off < StoreOffset, j.Durable && j.Off >= StoreOffset
		if c := j.record; c != nil {
			p.isRecord, p.header.record = true, record{u8(c.Shared), c.Seen.Disk[0], u8(c.Seen.Term), u8(c.Seen.Shared)}
		} else if h, err := ParseHeader(j.Data); err == nil {
			p.header = r.a.header(h.Header)
		} else if j.Kind == Write {
			p.value = j.Data[0]
		} else if j.Kind == Zero {
			p.kind = Write
		}
		s.jobs = append(s.jobs, p)
	}
	return s
}

func (r *replay) emit(o output) {
	if r.last {
		r.out = append(r.out, o)
	}
}

func (r *replay) Start(j *Job) {
	if j.record != nil {
		j.record.Gen = 0
	}
	if j.record != nil && r.a.frozen {
		*j.record = Record{}
	}
	r.jobs = append(r.jobs, j)
}

func (r *replay) HangUp()       { r.emit(output{hangUp: true}) }
func (r *replay) Serve(on bool) { r.emit(output{serve: true, ok: on}) }

func (r *replay) Answer(q *Request) {
	r.emit(output{answer: true, ok: q.Err == nil, slot: q.Caller.(u8), after: u8(q.After)})
}

func (r *replay) Release(upTo uint64) { r.emit(output{released: u8(upTo)}) }

func (r *replay) Send(m Message) {
	if !r.last {
		return
	}
	text := string(append(m.AppendHead(nil), m.Data...))
	if r.a.messageIDs[text] == 0 {
		r.a.messageIDs[text], r.a.messages = uint16(len(r.a.messages)), append(r.a.messages, text)
	}
	r.emit(output{message: r.a.messageIDs[text]})
}

// fingerprint spells out all that a value refers to, so that no new field can be forgotten.
type fingerprint struct {
	b    []byte
	seen map[uintptr]int
}

// unimportant are the fields that decide nothing, or follow from others.
var unimportant = map[string]bool{
	"env": true, "Geometry": true, "stats": true, "findings": true, "Sent": true, "Bytes": true, "tags": true, "Volume": true,
	"Over": true,
}

func (f *fingerprint) number(n uint64) { f.b = binary.AppendUvarint(f.b, n) }

func (f *fingerprint) add(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Map:
		if v.IsNil() {
			f.number(0)
			return
		}
		f.number(1)
	}
	switch v.Kind() {
	case reflect.Pointer:
		n, old := f.seen[v.Pointer()]
		if f.number(uint64(n)); !old {
			f.seen[v.Pointer()] = len(f.seen) + 1
			f.add(v.Elem())
		}
	case reflect.Interface:
		f.add(v.Elem())
	case reflect.Map: // by chunk
		for c := range int64(2) {
			if blocks := v.MapIndex(reflect.ValueOf(c)); blocks.IsValid() {
				f.b = append(f.b, u8(1+c), u8(blocks.Uint()))
			}
		}
		f.number(0)
	case reflect.Struct:
		for _, i := range importantFields(v.Type()) {
			f.add(v.Field(i))
		}
	case reflect.Array: // an ID
		f.add(v.Index(0))
	case reflect.Slice:
		n := v.Len()
		if n >= HeaderBlock { // the same as Node.next or Job.record
			n = 0
		}
		f.number(uint64(n))
		for i := range n {
			f.add(v.Index(i))
		}
	case reflect.Bool:
		if f.b = append(f.b, 0); v.Bool() {
			f.b[len(f.b)-1] = 1
		}
	case reflect.String:
		f.b = append(append(f.b, v.String()...), 0)
	case reflect.Int, reflect.Int32, reflect.Int64:
		f.number(uint64(v.Int()))
	default:
		f.number(v.Uint())
	}
}

var fieldsOf = map[reflect.Type][]int{}

func importantFields(t reflect.Type) []int {
	if fieldsOf[t] == nil {
		for i := range t.NumField() {
			if !unimportant[t.Field(i).Name] {
				fieldsOf[t] = append(fieldsOf[t], i)
			}
		}
	}
	return fieldsOf[t]
}
