package iscsi

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"slices"
)

// fakeNexus is an initiator port with the portal group by which it logged in.
type fakeNexus struct {
	name  string
	isid  [6]byte
	group int
}

// fakeUnit has reservations, and executes commands in the order, as a product does. The target's mu guards it.
type fakeUnit struct {
	f *fakeTarget
	product
	list       []fakeRegistration
	holder     *fakeNexus
	typ        byte
	generation uint32
	active     map[string]bool // whether the newest change to a name's registrations added one
	preempted  map[fakeNexus]bool
	writes     []*fakeTaken // that wait for their execution
	// delay says when the writes of a nexus are executed.
	delay func(fakeNexus) fakeDelay
}

type fakeRegistration struct {
	fakeNexus
	key uint64
}

type fakeDelay int

const (
	promptly fakeDelay = iota
	taken              // the write is in the task set, and will be executed without another look at reservations
	unread             // it is in the controller's network buffer
)

type fakeTaken struct {
	c    *fakeConn
	h    header
	out  []byte
	what fakeDelay
}

func (f *fakeTarget) behave(p product) *fakeUnit {
	u := &fakeUnit{f: f, product: p, active: map[string]bool{}, preempted: map[fakeNexus]bool{}}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unit = u
	if p.fragile {
		f.vendor = "LIO-ORG "
	}
	return u
}

func (c *fakeConn) nexus() fakeNexus {
	group, ok := c.f.groups[c.nc.LocalAddr().String()]
	if !ok {
		group = c.f.group
	}
	return fakeNexus{c.name, c.isid, group}
}

// command executes what the unit does in another way than a fakeTarget without one; the target's mu is held.
func (u *fakeUnit) command(c *fakeConn, h *header, out []byte) (handled bool) {
	own, op, action := c.nexus(), h[32], h[33]&0x1f
	if op != scsiInquiry && u.preempted[own] {
		delete(u.preempted, own)
		c.status(h.itt(), statusCheckCondition, fixedSense(senseUnitAttention, 0x2a, 0x05))
		return true
	}
	if h[1]&7 == 2 { // ordered
		if u.fragile && len(u.f.groups) == 0 { // a change of portal group has no other way to wait
			u.f.t.Error("an ORDERED command can hang this target")
		}
		u.finish(func(w fakeNexus) bool { return !u.separate || w == own })
	}
	switch op {
	case scsiModeSense:
		if h[34]&0x3f != 0x0a {
			return false
		}
		c.reply(h, []byte{15, 0, 0, 0, 0x0a, 10, map[bool]byte{true: 0x20}[u.separate], 0x10, 0, 0, 0, 0, 0, 0, 0, 0})
	case scsiReserveIn:
		c.reply(h, u.tell(action))
	case scsiReserveOut:
		if u.exclusive {
			u.finish(func(fakeNexus) bool { return true })
		}
		status, sense := u.reserve(own, action, out)
		c.status(h.itt(), status, sense)
	case scsiWrite16, scsiCompareAndWrite, scsiWriteSame16, scsiUnmap:
		what := promptly
		if u.delay != nil && op == scsiWrite16 {
			what = u.delay(own)
		}
		switch {
		case what != unread && !u.permits(own):
			c.status(h.itt(), statusConflict, nil)
		case what != promptly:
			u.writes = append(u.writes, &fakeTaken{c, *h, bytes.Clone(out), what})
		default:
			return false
		}
	default:
		return false
	}
	return true
}

// finish executes the writes that were taken from those nexuses for which of is true.
func (u *fakeUnit) finish(of func(fakeNexus) bool) {
	u.writes = slices.DeleteFunc(u.writes, func(w *fakeTaken) bool {
		if w.what != taken || !of(w.c.nexus()) {
			return false
		}
		u.execute(w)
		return true
	})
}

func (u *fakeUnit) execute(w *fakeTaken) {
	copy(u.f.disk[int(binary.BigEndian.Uint64(w.h[34:]))*u.f.blockSize:], w.out)
	w.c.status(w.h.itt(), statusGood, nil)
}

// late executes all writes that wait, as a slow target does in the end.
func (u *fakeUnit) late() {
	u.f.mu.Lock()
	defer u.f.mu.Unlock()
	for _, w := range u.writes {
		if w.what == unread && !u.permits(w.c.nexus()) {
			w.c.status(w.h.itt(), statusConflict, nil)
		} else {
			u.execute(w)
		}
	}
	u.writes = nil
}

// waiting counts the writes that were taken and not executed.
func (u *fakeUnit) waiting() int {
	u.f.mu.Lock()
	defer u.f.mu.Unlock()
	return len(u.writes)
}

// drop ends the waiting writes of those nexuses for which of is true, without executing them. It answers with status, unless that is 0.
func (u *fakeUnit) drop(of func(fakeNexus) bool, status byte) {
	u.writes = slices.DeleteFunc(u.writes, func(w *fakeTaken) bool {
		gone := of(w.c.nexus())
		if gone && status != 0 {
			w.c.status(w.h.itt(), status, nil)
		}
		return gone
	})
}

// restart ends all sessions and their waiting writes.
func (u *fakeUnit) restart() {
	u.f.mu.Lock()
	u.drop(func(fakeNexus) bool { return true }, 0)
	if u.forgets {
		u.list, u.holder, u.typ, u.active = nil, nil, 0, map[string]bool{}
	}
	u.f.mu.Unlock()
	u.f.dropAll()
}

// same says whether the product has one registration for both.
func (u *fakeUnit) same(a, b fakeNexus) bool { return a == b || u.byName && a.name == b.name }

func (u *fakeUnit) find(n fakeNexus) *fakeRegistration {
	for i := range u.list {
		if u.same(u.list[i].fakeNexus, n) {
			return &u.list[i]
		}
	}
	return nil
}

// permits says whether a nexus may write.
func (u *fakeUnit) permits(n fakeNexus) bool {
	switch {
	case u.holder == nil:
		return true
	case u.byActive:
		return u.active[n.name] || u.holder.name == n.name && u.holder.group == n.group && [4]byte(u.holder.isid[:4]) == [4]byte(n.isid[:4])
	}
	return u.find(n) != nil
}

// reserve executes PERSISTENT RESERVE OUT.
func (u *fakeUnit) reserve(own fakeNexus, action byte, p []byte) (status byte, sense []byte) {
	key, other := binary.BigEndian.Uint64(p), binary.BigEndian.Uint64(p[8:])
	r := u.find(own)
	known := r != nil && r.key == key || r == nil && key == 0 && action == actionRegister
	switch {
	case action != actionRegisterIgnore && !known:
		return statusConflict, nil
	case action == actionRegister || action == actionRegisterIgnore:
		if p[20]&1 != 0 && u.forgets {
			return statusCheckCondition, fixedSense(senseIllegalRequest, 0x26, 0)
		}
		u.register(own, r, other)
		if u.failsRegister {
			return statusCheckCondition, fixedSense(senseNotReady, 0x08, 0)
		}
	case action == actionReserve:
		if u.holder != nil && !u.same(*u.holder, own) {
			return statusConflict, nil
		}
		u.holder, u.typ = &own, WriteExclusiveRegistrantsOnly
	case action == actionPreempt || action == actionPreemptAndAbort:
		if !slices.ContainsFunc(u.list, func(x fakeRegistration) bool { return x.key == other }) {
			return statusConflict, nil
		}
		u.preempt(own, other, action == actionPreemptAndAbort)
	default:
		return statusCheckCondition, fixedSense(senseIllegalRequest, 0x24, 0)
	}
	u.generation++
	return statusGood, nil
}

func (u *fakeUnit) register(own fakeNexus, r *fakeRegistration, key uint64) {
	u.active[own.name] = key != 0
	switch {
	case key == 0 && r != nil:
		if u.holder != nil && u.same(*u.holder, own) {
			u.holder, u.typ = nil, 0
		}
		u.list = slices.DeleteFunc(u.list, func(x fakeRegistration) bool { return u.same(x.fakeNexus, own) })
	case r != nil:
		r.key = key
	case key != 0:
		u.list = append(u.list, fakeRegistration{own, key})
	}
}

func (u *fakeUnit) preempt(own fakeNexus, victim uint64, abort bool) {
	if abort && u.fragile {
		u.f.t.Error("PREEMPT AND ABORT can end this target for all hosts")
	}
	u.list = slices.DeleteFunc(u.list, func(x fakeRegistration) bool {
		if x.key != victim || u.same(x.fakeNexus, own) {
			return false
		}
		if abort && u.aborts {
			u.drop(func(w fakeNexus) bool { return w == x.fakeNexus }, statusTaskAborted)
		}
		if u.holder != nil && u.same(*u.holder, x.fakeNexus) {
			u.holder = &own
		}
		u.active[x.name], u.preempted[x.fakeNexus] = false, true
		return true
	})
}

// tell answers PERSISTENT RESERVE IN.
func (u *fakeUnit) tell(action byte) []byte {
	var b []byte
	switch action {
	case 0:
		for _, r := range u.list {
			b = binary.BigEndian.AppendUint64(b, r.key)
		}
	case 1:
		if u.holder != nil {
			b = make([]byte, 16)
			if r := u.find(*u.holder); r != nil {
				binary.BigEndian.PutUint64(b, r.key)
			}
			b[13] = u.typ
		}
	case 2:
		return u.capabilities
	case 3:
		for _, r := range u.list {
			id := append([]byte(u.port(r.name, r.isid)), 0)
			id = append(id, make([]byte, -len(id)&3)...)
			d := make([]byte, 28)
			binary.BigEndian.PutUint64(d, r.key)
			if u.holder != nil && u.same(*u.holder, r.fakeNexus) {
				d[12], d[13] = 1, u.typ
			}
			binary.BigEndian.PutUint16(d[18:], uint16(r.group))
			binary.BigEndian.PutUint32(d[20:], uint32(4+len(id)))
			d[24] = 0x45
			binary.BigEndian.PutUint16(d[26:], uint16(len(id)))
			b = append(append(b, d...), id...)
		}
	}
	out := binary.BigEndian.AppendUint32(nil, u.generation)
	return append(binary.BigEndian.AppendUint32(out, uint32(len(b))), b...)
}

// portalOf opens another portal, of a group of its own.
func (f *fakeTarget) portalOf(group int) net.Listener {
	ln := f.open()
	f.groups[ln.Addr().String()] = group
	f.wg.Go(func() { f.acceptOn(ln) })
	return ln
}

// portAsNumber prints a port's ISID as the number that begins with its last byte.
func portAsNumber(name string, isid [6]byte) string {
	return fmt.Sprintf("%s,i,0x%x", name, binary.LittleEndian.Uint64(append(isid[:], 0, 0)))
}

func portInBytes(name string, isid [6]byte) string { return fmt.Sprintf("%s,i,0x%x", name, isid) }

// portBehindName puts the ISID where nobody reads it, behind the name's end.
func portBehindName(name string, isid [6]byte) string {
	return fmt.Sprintf("%s\x00,i,0x%x", name, isid)
}
