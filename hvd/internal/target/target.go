// Package target is an iSCSI target (RFC 7143) with one disk, LUN 0, whose data are in a [Store].
// It has no authentication and never listens: the caller hands it connections.
//
// A session has one connection and error recovery level 0, so a protocol error ends it. One
// goroutine per session reads PDUs (session.go). Commands enter the one task set of all sessions
// in the order of their CmdSN, once their data are complete, and each runs in a goroutine of its
// own (task.go). Registrations (reserve.go) are kept in the store (record.go).
//
// hvd/internal/mirror runs it on the leader. It imports hvd/internal/pdu.
package target

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/internal/pdu"
)

const (
	// maxSessions limits connections, including ended ones whose commands are still in the store.
	maxSessions = 512
	// window is how many commands a session may have open.
	window = 64
	// sharedMemory limits the data buffers of all sessions. Beyond it a session still gets
	// ownMemory, or one command, so that stalled sessions can't stop the others.
	sharedMemory = 128 << 20
	ownMemory    = 256 << 10
)

// Config describes a target and its logical unit.
type Config struct {
	Store     Store
	Bytes     int64  // of the logical unit, which lies behind Reserved
	BlockSize int    // 512 or 4096
	Name      string // the IQN to log in to
	Serial    string // identifies the logical unit; 1 to 64 characters
}

// Target serves a logical unit. Its methods may be called concurrently.
type Target struct {
	cfg    Config
	blocks atomic.Uint64

	// mu guards all that follows, and the marked fields of sessions and tasks. It is never held
	// during a call of the store or of a connection.
	mu       sync.Mutex
	changed  sync.Cond // a task has advanced, a session has ended, or a save is over
	closed   bool
	sessions map[*session]struct{}
	logins   uint64
	memory   int // bytes that all open tasks may use
	set      taskSet
	registry registry
}

// New reads the registrations from the store. It fails if they are damaged beyond repair.
func New(cfg Config) (*Target, error) {
	switch bs := int64(cfg.BlockSize); {
	case bs != 512 && bs != 4096:
		return nil, fmt.Errorf("block size %d: expected 512 or 4096", bs)
	case cfg.Bytes <= 0 || cfg.Bytes%bs != 0:
		return nil, fmt.Errorf("a volume of %d bytes isn't whole blocks of %d", cfg.Bytes, bs)
	case cfg.Name == "" || cfg.Serial == "" || len(cfg.Serial) > 64:
		return nil, fmt.Errorf("target %q, serial number %q: expected a name and 1 to 64 characters",
			cfg.Name, cfg.Serial)
	}
	t := &Target{cfg: cfg}
	t.blocks.Store(uint64(cfg.Bytes) / uint64(cfg.BlockSize))
	t.changed.L = &t.mu
	t.sessions, t.set.active = map[*session]struct{}{}, map[*task]struct{}{}
	if err := t.load(); err != nil {
		return nil, fmt.Errorf("the volume's registrations: %w", err)
	}
	return t, nil
}

// Serve serves one connection until it ends, and closes it. It doesn't wait for the store, except
// during a login. c's Close has to interrupt its Read and Write.
func (t *Target) Serve(c io.ReadWriteCloser) {
	s := &session{Target: t, conn: c, tasks: map[uint32]*task{}}
	t.mu.Lock()
	refuse := t.closed || len(t.sessions) >= maxSessions
	if !refuse {
		t.sessions[s] = struct{}{}
	}
	t.mu.Unlock()
	if refuse {
		c.Close()
		return
	}
	s.in, s.out = pdu.NewReceiver(c), pdu.NewSender(c)
	if s.login() == nil {
		for s.receive() == nil {
		}
	}
	s.end()
	t.mu.Lock()
	defer t.mu.Unlock()
	s.abort(func(*task) bool { return true })
	s.left = true
	s.forget()
}

// Grow enlarges the logical unit, and reports that to each session's next command. It ignores a
// size that is no larger.
func (t *Target) Grow(bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if blocks := uint64(bytes) / uint64(t.cfg.BlockSize); blocks > t.blocks.Load() {
		t.blocks.Store(blocks)
		for s := range t.sessions {
			s.grown = true
		}
	}
}

// Close closes all connections. It doesn't wait for commands that are in the store.
func (t *Target) Close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.endSessions(func(*session) bool { return true })
}

// endSessions ends the sessions that match, which is called with t.mu held.
func (t *Target) endSessions(match func(*session) bool) {
	var list []*session
	t.mu.Lock()
	for s := range t.sessions {
		if match(s) {
			s.ended = true
			list = append(list, s)
		}
	}
	t.mu.Unlock()
	for _, s := range list {
		s.end()
	}
}

// confirm fails if the store belongs to a deposed leader, whose answers may be out of date.
func (t *Target) confirm() error {
	_, err := t.cfg.Store.Read(0, 0)
	return err
}
