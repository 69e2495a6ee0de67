package iscsi

import "time"

// lapse is what a connection knows of commands that the target won't answer.
//
// A LOGICAL UNIT RESET, as Fence needs it, ends the commands of all hosts. Those of other hosts than the one that asked for
// it end without a word, unless the target has the TAS bit set in its control mode page (SAM-5, section 5.3.1): Linux's
// target has, many a storage system hasn't. Only the next command is told, by a unit attention, and a guest that waits for a
// write may have no next one. So a command that takes long is followed by a question.
//
// istgt forgets commands with no unit attention: when it cleans up after a dead host's connection,
// it also drops what the new session of the same port has queued (istgt_lu_disk_queue_clear_IT).
// But one thread executes a unit's commands in order (luworker), so there each success shows that
// all older commands are over.
//
// Only its list of registrations identifies istgt, and a session that just reads never sees that.
// So a read that takes very long is also sent a second time: if that one is answered, the first is
// lost. A repeated write could land late, and a repeated flush could take the first one's error.
//
// On any target, a command that a later write and a later flush have overtaken isn't waiting for
// the disk, and gets no more time than one that doesn't need it.
type lapse struct {
	wrote, flushed time.Time // when the newest successful write and flush were sent

	question *task  // the newest, perhaps answered
	wiped    bool   // there may be commands older than cleared
	cleared  uint32 // CmdSN before which all commands are over

	slowRead, repeat *task     // the last read that was sent a second time, and that second one
	overtaken        time.Time // when repeat was found answered; zero before
}

// told notes that the answer to a task shows all older commands to be over.
func (l *lapse) told(t *task) {
	if !l.wiped || after(t.cmdSN, l.cleared) {
		l.wiped, l.cleared = true, t.cmdSN
	}
}

// succeeded notes a task's success.
func (l *lapse) succeeded(t *task) {
	switch {
	case t.cdb[0] == scsiWrite16 && t.since.After(l.wrote):
		l.wrote = t.since
	case t.flushes() && t.since.After(l.flushed):
		l.flushed = t.since
	}
}

// passed reports whether both a later write and a later flush have succeeded before a write or a
// read. Other commands, such as an UNMAP of a whole disk, may rightly take longer than those.
func (l *lapse) passed(t *task) bool {
	plain := t.cdb[0] == scsiWrite16 || t.cdb[0] == scsiRead16 || t.cdb[0] == scsiCompareAndWrite
	return plain && l.wrote.After(t.since) && l.flushed.After(t.since)
}

// Overdue reports whether a write has waited for Config.Timeout, and nothing has shown yet whether
// the target is slow or has dropped it. Another write and a flush would show that.
func (s *Session) Overdue() bool {
	s.mu.Lock()
	c := s.cur
	s.mu.Unlock()
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.busy()
	return t != nil && t.cdb[0] == scsiWrite16 && time.Since(t.since) > c.timeout && !c.passed(t)
}

// forgotten returns a command that the target ended without a word, or nil; c.mu is held. Linux's target takes commands
// between a reset and the moment from which it tells of it, and they are over soon: one that isn't costs a login.
func (c *conn) forgotten() *task {
	if !c.wiped {
		return nil
	}
	c.wiped = false // unless there are older ones
	for _, t := range c.tasks {
		if after(c.cleared, t.cmdSN) {
			c.wiped = true
			if time.Since(t.since) > c.timeout/2 {
				return t
			}
		}
	}
	return nil
}

// lostRead returns a read that is still open long after its repetition was answered, or nil; c.mu
// is held.
func (c *conn) lostRead() *task {
	if c.slowRead == nil || c.tasks[c.slowRead.itt] != c.slowRead {
		c.slowRead, c.overtaken = nil, time.Time{}
		return nil
	}
	select {
	case <-c.repeat.done:
	default:
		return nil
	}
	if c.overtaken.IsZero() {
		c.overtaken = time.Now()
	}
	if c.repeat.status != statusGood || time.Since(c.overtaken) <= c.timeout/2 {
		return nil
	}
	return c.slowRead
}

// repeatRead sends the oldest command once more if it is a read that takes very long; c.mu is held.
func (c *conn) repeatRead() {
	t := c.busy()
	if c.slowRead != nil || t == nil || t == c.repeat || t.cdb[0] != scsiRead16 || time.Since(t.since) < c.timeout {
		return
	}
	c.slowRead = t
	c.repeat = &task{command: command{op: t.op, cdb: t.cdb, in: make([]byte, len(t.in))}, done: make(chan struct{})}
	c.queue = append(c.queue, c.repeat)
	c.wake.Signal()
}

// ask sends a TEST UNIT READY behind a command that takes long, if nothing else is about to go out; c.mu is held.
func (c *conn) ask() {
	if c.err != nil || c.held > 0 || c.looking || len(c.queue) > 0 {
		return
	}
	c.repeatRead()
	// istgt may have dropped the question, too.
	if q := c.question; q != nil && c.tasks[q.itt] == q && (!q.inOrder || time.Since(q.since) < c.timeout) {
		return
	}
	for _, t := range c.tasks {
		if time.Since(t.since) > c.timeout/8 {
			c.question = &task{command: command{op: "TEST UNIT READY", inOrder: t.inOrder}, done: make(chan struct{})}
			c.queue = append(c.queue, c.question)
			c.wake.Signal()
			return
		}
	}
}
