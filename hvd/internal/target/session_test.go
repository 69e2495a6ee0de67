package target

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/pdu"
)

func TestLoginRefusals(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	changed := func(at int, b byte) []byte {
		request := loginRequest("a")
		request[at] = b
		return request
	}
	for name, c := range map[string]struct {
		request []byte
		status  uint16
	}{
		"another target":    {bytes.Replace(loginRequest("a"), []byte("mirror"), []byte("mirrox"), 1), loginNotFound},
		"no name":           {loginRequest(""), loginMissingName},
		"long name":         {loginRequest(strings.Repeat("a", maxName+1)), loginMissingName},
		"CHAP":              {loginRequest("a", pdu.KeyValue{"AuthMethod", "CHAP"}), loginAuthFailed},
		"discovery":         {loginRequest("a", pdu.KeyValue{"SessionType", "Discovery"}), loginBadType},
		"burst of 0":        {loginRequest("a", pdu.KeyValue{"MaxBurstLength", "0"}), loginBadRequest},
		"stage 2":           {changed(1, 0x86), loginBadRequest},
		"version":           {changed(3, 1), loginBadVersion},
		"second connection": {changed(15, 1), loginNoSession},
	} {
		conn := r.open()
		conn.put(c.request)
		if h, _ := conn.get(); be.Uint16(h[36:]) != c.status {
			t.Errorf("%s: status %#04x, want %#04x", name, be.Uint16(h[36:]), c.status)
		}
		conn.expect(errEnded)
	}
}

func TestLoginWaitsForOldCommands(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	old, data := r.login("a"), random(512)
	entered, release := r.store.hold(unitWrites)
	old.start(write(0, data))
	<-entered
	old.start(barrier)
	old.start(write(1, data))
	old.ping()
	r.login("other").ping()

	next, confirmed := r.open(), r.store.count("confirm")
	next.put(loginRequest("A"))
	old.expect(errEnded)
	r.login("third").ping()
	if r.store.count("confirm") != confirmed+1 {
		t.Error("the login has gone on while its port's write is in the store")
	}
	release()
	if h, _ := next.get(); h.Op() != pdu.OpLoginResponse || h[36] != 0 {
		t.Fatalf("login: % x", h)
	}
	if got := next.do(read(0, 1024), nil); !bytes.Equal(got, append(data, make([]byte, 512)...)) {
		t.Error("want the write that had begun, and not the one that had waited")
	}
}

func TestPingAndReadDuringFlush(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	c := r.login("a")
	entered, release := r.store.hold(flushes)
	c.start(flush)
	<-entered
	c.ping()
	if len(c.do(read(0, 512), nil)) != 512 {
		t.Error("the flush was answered before the store's")
	}
	release()
	c.expect(nil)
}

func TestOrderedCommandRunsAlone(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	a, b, cmd := r.login("a"), r.login("b"), write(0, random(512))
	entered, release := r.store.hold(unitWrites)
	cmd.ordered = true
	a.start(cmd)
	<-entered
	b.start(read(0, 512))
	b.ping()
	r.until(func(t *Target) bool { return len(t.set.active) == 1 })
	release()
	if !bytes.Equal(b.expect(nil), cmd.out) {
		t.Error("another session's read has overtaken an ORDERED write")
	}
}

func TestWindow(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	c := r.login("a")
	entered, release := r.store.hold(unitWrites)
	for i := range uint64(window + 1) {
		c.start(write(i, random(512)))
	}
	for range window {
		<-entered
	}
	if h := c.ping(); h.U32(28) != window || h.U32(32) != window-1 {
		t.Errorf("ExpCmdSN %d, MaxCmdSN %d with a full window", h.U32(28), h.U32(32))
	}
	release()
	for range window {
		c.expect(nil)
	}
	if h := c.ping(); h.U32(32) != 2*window-1 || r.store.count("write") != window {
		t.Errorf("MaxCmdSN %d after %d writes", h.U32(32), r.store.count("write"))
	}
}

func TestSessionLimit(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	first := r.login("first")
	for i := range maxSessions - 1 {
		r.login(fmt.Sprint(i))
	}
	r.open().expect(errEnded)
	first.conn.Close()
	r.until(func(t *Target) bool { return len(t.sessions) < maxSessions })
	r.login("next").do(unitReady, nil)
}

// TestStalledSessions: initiators that ask for much and read nothing use up the shared memory.
func TestStalledSessions(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	var stalled []*client
	for i := range sharedMemory/(window*MaxTransfer) + 1 {
		c := r.login(fmt.Sprint(i))
		for range window {
			c.start(read(0, MaxTransfer))
		}
		stalled = append(stalled, c)
	}
	r.until(func(t *Target) bool { return t.memory >= sharedMemory && len(t.set.active) == 0 })
	c := r.login("a")
	c.do(barrier, nil)
	c.do(write(0, random(MaxTransfer)), nil)
	if n := r.store.count("read") - 4; n > sharedMemory/MaxTransfer+len(stalled) {
		t.Errorf("%d MiB were read for sessions that take none", n)
	}

	// Waiting for memory would keep the target from reading the first command's data.
	r.until(func(t *Target) bool { return t.memory%MaxTransfer == 0 })
	c.start(solicited(0, MaxTransfer))
	r2t, _ := c.get()
	c.start(read(0, MaxTransfer))
	c.put(c.function(functionAbortTask, r2t.ITT()))
	var answers []byte
	for range 2 {
		h, _ := c.get()
		answers = append(answers, h[3])
	}
	if !slices.Contains(answers, byte(statusTaskSetFull)) {
		t.Errorf("statuses %x, want TASK SET FULL", answers)
	}

	for _, c := range append(stalled, c) {
		c.conn.Close()
	}
	r.until(func(t *Target) bool { return t.memory == 0 && len(t.sessions) == 0 })
}

func TestSolicitedData(t *testing.T) {
	const burst, size = 8192, 20 << 10
	r := newRig(t, 1<<20, 512)
	c := r.login("a", pdu.KeyValue{"MaxBurstLength", fmt.Sprint(burst)}, pdu.KeyValue{"MaxRecvDataSegmentLength", "3072"})
	data := random(size)
	cmd := write(3, data)
	cmd.out, cmd.length = data[:1024], size
	c.start(cmd)
	for at := 1024; at < size; {
		h, _ := c.get()
		n := min(burst, size-at)
		if h.Op() != pdu.OpR2T || h.U32(40) != uint32(at) || h.U32(44) != uint32(n) {
			t.Fatalf("% x instead of an R2T for %d bytes at %d", h, n, at)
		}
		// The missing data hold up this session's ORDERED command, and no other's.
		r.login("b").do(barrier, nil)
		if at == 1024 {
			ordered := read(3, size)
			ordered.ordered = true
			c.start(ordered)
		}
		c.put(dataOut(h.ITT(), 0, at, data[at:at+512]))
		c.put(dataOut(h.ITT(), 1, at+512, data[at+512:at+n]))
		at += n
	}
	var got []byte
	for answers := 0; answers < 2; {
		h, part := c.get()
		if h.Op() == pdu.OpSCSIResponse || h.Has(pdu.FlagStatus) {
			answers++
		}
		got = append(got, part...)
		if h.Op() == pdu.OpDataIn && (len(part) > 3072 || h.Has(pdu.FlagFinal) != (len(got)%burst == 0 || len(got) == size)) {
			t.Errorf("Data-In of %d bytes up to %d has the flags %#x", len(part), len(got), h[1])
		}
	}
	if !bytes.Equal(got, data) {
		t.Error("the read has other data than the write before it")
	}
}

func TestDamagedDataAreNotWritten(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	c := r.login("a", pdu.KeyValue{"DataDigest", "CRC32C"})
	c.put(append(c.encode(write(0, random(512))), 1, 2, 3, 4))
	c.expect(errEnded)
	r.until(func(t *Target) bool { return len(t.sessions) == 0 })
	if r.store.count("write") != 0 {
		t.Error("data with a wrong digest were written")
	}
}

func TestAbortTask(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	c := r.login("a")
	entered, release := r.store.hold(unitWrites)
	c.start(write(0, random(512)))
	<-entered
	c.put(c.function(functionAbortTask, c.tag))
	c.put(c.function(functionAbortTask, 999))
	c.expectFunction(functionNoTask)
	c.ping()
	release()
	c.expectFunction(functionComplete)
	c.ping() // the write gets no answer
}

func TestResetUnit(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	a, b := r.registered()
	entered, release := r.store.hold(unitWrites)
	a.start(write(0, random(512)))
	<-entered
	waiting := write(1, random(512))
	waiting.ordered = true
	a.start(waiting)
	a.ping()
	b.put(b.function(functionResetUnit, pdu.NoTag))
	b.ping()
	r.login("c").ping()
	b.ping()
	release()
	b.expectFunction(functionComplete)
	_, first := a.result()
	_, second := a.result()
	if first != nil {
		first, second = second, first
	}
	if first != nil || second != statusTaskAborted || slices.Max(r.store.unit(512, 512)) != 0 {
		t.Errorf("the other session's writes end with %v and %v", first, second)
	}
	a.do(unitReady, attentionReset)
	a.do(write(0, random(512)), nil) // registrations stay
}

// TestDeposedLeader: a store that fails every call lets no answer out.
func TestDeposedLeader(t *testing.T) {
	block := make([]byte, 512)
	requests := map[string]func(c *client) []byte{
		"reset": func(c *client) []byte { return c.function(functionResetUnit, pdu.NoTag) },
		"abort": func(c *client) []byte { return c.function(functionAbortTask, 999) },
	}
	for name, cmd := range map[string]command{
		"TEST UNIT READY": unitReady, "ORDERED": barrier, "READ KEYS": readKeys, "flush": flush,
		"INQUIRY": {cdb: []byte{0x12, 4: 96}, length: 96, read: true}, "unknown": {cdb: []byte{0xff}},
		"read": read(0, 512), "empty read": read(0, 0), "write": write(0, block), "empty write": write(0, nil),
		"swap": {cdb: cdb16(0x89, 0, 0, 1), length: 1024, out: make([]byte, 1024)},
		"zero": {cdb: cdb16(0x93, 0, 0, 1), out: block}, "empty UNMAP": {cdb: []byte{0x42}},
		"RESERVE again": reserveOut(actionReserve, 2, 0), "conflict": reserveOut(actionReserve, 9, 0),
		"PREEMPT": reserveOut(actionPreempt, 2, 1), "out of range": read(1<<40, 512),
	} {
		requests[name] = func(c *client) []byte { return c.encode(cmd) }
	}
	for name, request := range requests {
		r := newRig(t, 1<<20, 512)
		_, c := r.registered()
		r.store.setHook(func(string, int64) error { return io.ErrClosedPipe })
		c.put(request(c))
		late := r.open()
		late.put(loginRequest("late"))
		for _, c := range []*client{c, late} {
			if h, _ := c.get(); h != (pdu.Header{}) {
				t.Errorf("%s: answered by % x", name, h)
			}
		}
	}
}

func TestCloseDoesNotWaitForStore(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	c := r.login("a")
	entered, _ := r.store.hold(flushes)
	c.start(flush)
	<-entered
	r.target.Close()
	c.expect(errEnded)
	r.open().expect(errEnded)
}

func TestForceUnitAccess(t *testing.T) {
	data := random(512)
	for name, cmd := range map[string]command{
		"WRITE(10)":         {cdb: []byte{0x2a, flagFUA, 8: 1}, out: data},
		"WRITE(16)":         {cdb: cdb16(0x8a, flagFUA, 0, 1), out: data},
		"COMPARE AND WRITE": {cdb: cdb16(0x89, flagFUA, 0, 1), out: append(make([]byte, 512), data...)},
	} {
		r := newRig(t, 1<<20, 512)
		r.login("a").do(cmd, nil)
		if !bytes.Equal(r.store.afterPowerCut(1).unit(0, 512), data) {
			t.Errorf("%s isn't durable", name)
		}
	}
}

// TestCommandsWithoutSuite has those that iscsi-test-cu doesn't test.
func TestCommandsWithoutSuite(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	c := r.login("a")
	for _, cdb := range [][]byte{{0x35}, flush.cdb} {
		data := random(512)
		c.do(write(0, data), nil)
		c.do(command{cdb: cdb}, nil)
		if !bytes.Equal(r.store.afterPowerCut(1).unit(0, 512), data) {
			t.Errorf("command %#02x hasn't flushed", cdb[0])
		}
	}
	c.do(command{cdb: cdb16(0x91, 0, 2048, 1)}, senseOutOfRange)
	if got := c.do(command{cdb: []byte{0xa0, 9: 64}, length: 64, read: true}, nil); !bytes.Equal(got, []byte{3: 8, 15: 0}) {
		t.Errorf("REPORT LUNS: % x", got)
	}
	otherUnit := c.encode(write(0, random(512)))
	otherUnit[9] = 1
	c.put(otherUnit)
	c.expect(senseNoUnit)
}
