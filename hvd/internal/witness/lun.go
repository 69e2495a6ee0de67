package witness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/persist"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/signature"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/volume"
)

// A host logs in under its daemon's name, which the target's ACL has, but with another ISID. The
// same one would end the daemon's session with a volume on that target, as during a move.
//
// These are slots for nexus.ISID that no VM has. The ISIDs must agree in their first four bytes:
// LIO compares those with the reservation holder's, and refuses the writes of a registered port
// that has the holder's name and differs there (target_scsi3_pr_reservation_check).
const (
	voterPort = 0x100
	setupPort = 0x101 // Prepare runs beside the voter
)

// lun is a register in the first block of a logical unit.
type lun struct {
	cfg    iscsi.Config
	life   context.Context
	cancel context.CancelFunc

	mu  sync.Mutex
	cur *login // nil: the next call logs in
}

// login is one session. Calls share it, and it outlives the one that began it.
type login struct {
	done chan struct{}
	s    *iscsi.Session
	err  error
	// member says that the session is to be registered, and joined that it was.
	member, joined atomic.Bool
}

func newLUN(v hostcfg.Volume, host string, port int) *lun {
	l := &lun{cfg: nexus.Config(v, nexus.Initiator(host), nexus.ISID(port))}
	l.cfg.Dial, l.cfg.Timeout, l.cfg.MaxOffline = dialer.DialContext, 5*time.Second, 2*time.Second
	l.life, l.cancel = context.WithCancel(context.Background())
	return l
}

func (l *lun) String() string {
	return fmt.Sprintf("%s %s LUN %d", l.cfg.Portal, l.cfg.Target, l.cfg.LUN)
}

func (l *lun) close() {
	l.cancel()
	l.mu.Lock()
	in := l.cur
	l.mu.Unlock()
	if in != nil {
		if <-in.done; in.s != nil {
			in.s.Close()
		}
	}
}

// use calls f with the session. It drops one that has lost its target: a new login is tried at the
// next call, and not after a back-off, and also accepts a unit that was created anew.
func (l *lun) use(ctx context.Context, f func(*login) error) error {
	l.mu.Lock()
	in := l.cur
	if in == nil {
		in = &login{done: make(chan struct{})}
		l.cur = in
		go l.dial(in)
	}
	l.mu.Unlock()
	select {
	case <-in.done:
	case <-ctx.Done():
		return ctx.Err()
	}
	if in.err != nil {
		return in.err
	}
	err := f(in)
	if lost := in.s.Err(); err != nil && lost != nil && (ctx.Err() == nil || errors.Is(lost, iscsi.ErrClosed)) {
		in.s.Close()
		l.forget(in)
	}
	return err
}

func (l *lun) dial(in *login) {
	defer close(in.done)
	cfg := l.cfg
	cfg.OnReconnect = func(ctx context.Context, s *iscsi.Session) error {
		if in.member.Load() { // a target that has restarted may have forgotten it
			return enroll(ctx, s)
		}
		return nil
	}
	if in.s, in.err = iscsi.Dial(l.life, cfg); in.err != nil {
		l.forget(in)
	}
}

func (l *lun) forget(in *login) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cur == in {
		l.cur = nil
	}
}

// join registers the session, so that the other host finds it: see unit.Settle. That also
// reserves the unit, so it waits until the unit is known to be a witness, or is to become one.
func (in *login) join(ctx context.Context) error {
	if in.joined.Load() {
		return nil
	}
	if err := in.s.RequireCompareAndWrite(ctx); err != nil {
		return err
	}
	in.member.Store(true)
	err := enroll(ctx, in.s)
	in.joined.Store(err == nil)
	return err
}

// write calls f as a registered port. If the target refuses it, somebody may have removed the
// registration: it registers again, and repeats f once.
func (in *login) write(ctx context.Context, f func() error) error {
	if err := in.join(ctx); err != nil {
		return err
	}
	if err := f(); !errors.Is(err, iscsi.ErrReservationConflict) {
		return err
	}
	if err := enroll(ctx, in.s); err != nil {
		return err
	}
	return f()
}

func enroll(ctx context.Context, s *iscsi.Session) error {
	if err := s.Join(ctx); !errors.Is(err, iscsi.ErrUnsupported) {
		return err
	}
	return nil
}

func (l *lun) read(ctx context.Context) (block []byte, err error) {
	err = l.use(ctx, func(in *login) error {
		_, size := in.s.Capacity()
		block = make([]byte, size)
		if err := in.s.Read(ctx, 0, block); err != nil {
			return err
		}
		if _, ok := decode(block); ok {
			return in.join(ctx) // now, and not during a failover
		}
		return nil
	})
	return block, err
}

func (l *lun) swap(ctx context.Context, old, new []byte) (swapped bool, found []byte, err error) {
	err = l.use(ctx, func(in *login) error {
		if _, size := in.s.Capacity(); size != len(old) {
			return nil // another unit
		}
		return in.write(ctx, func() (err error) {
			swapped, err = volume.SwapDurably(ctx, unit{in.s, in.s}, 0, old, new)
			return err
		})
	})
	if swapped || err != nil && !errors.Is(err, iscsi.ErrUnknownOutcome) && !errors.Is(err, persist.ErrLost) {
		return swapped, nil, err
	}
	found, err = l.read(ctx)
	return false, found, err
}

// probe rewrites the zeros behind the register. A swap would, on LIO, end the other host's session.
func (l *lun) probe(ctx context.Context, block []byte) (time.Duration, error) {
	return 3 * time.Second, l.use(ctx, func(in *login) error {
		if blocks, size := in.s.Capacity(); blocks == 1 || size != len(block) {
			return nil
		}
		zeros := make([]byte, len(block))
		if err := in.write(ctx, func() error { return in.s.Write(ctx, 1, zeros) }); err != nil {
			return err
		}
		return in.s.Sync(ctx)
	})
}

// unit is a session for volume.SwapDurably. It hides what volume.Drain needs, as that would end the
// daemons' sessions, and drains the voters' in Settle.
type unit struct {
	volume.Blocks
	s *iscsi.Session
}

func (u unit) Losses() uint64 { return u.s.Losses() }

// Settle waits for the swaps of others. LIO may let two of them win, and only a login in the
// rival's place waits for its swap.
func (u unit) Settle(ctx context.Context) error {
	if err := u.s.Settle(ctx); err != nil || !u.s.SplitsSwaps() {
		return err
	}
	list, _, err := u.s.Registrations(ctx)
	if err != nil && !errors.Is(err, iscsi.ErrUnsupported) {
		return err
	}
	var rivals []iscsi.Port
	for _, r := range list {
		host, slot, known := nexus.Holder(r.Port.Initiator)
		p := iscsi.Port{Initiator: nexus.Initiator(host), ISID: nexus.ISID(voterPort)}
		if known && slot == nexus.Daemon && !strings.EqualFold(p.Initiator, u.s.Port().Initiator) && !slices.Contains(rivals, p) {
			rivals = append(rivals, p)
		}
	}
	return iscsi.OustAll(ctx, rivals, u.s.Oust)
}

func (l *lun) vacate(ctx context.Context, erase bool) error {
	return l.use(ctx, func(in *login) error {
		blocks, size := in.s.Capacity()
		holds, err := signature.UnitHolds(ctx, in.s)
		if err != nil || holds == "" {
			return err
		}
		// A volume also opens without its superblock.
		if v, err := volume.Open(ctx, in.s); errors.Is(err, volume.ErrMoved) {
			holds += " that was moved elsewhere"
		} else if v != nil || holds == signature.Volume {
			return errors.New("it holds a Duet volume, which is never erased: use another LUN")
		}
		if !erase {
			return fmt.Errorf("it holds %s; %w", holds, ErrHoldsData)
		}
		if err := in.join(ctx); err != nil || blocks == 1 {
			return err
		}
		// Nobody shall take the rest for a file system. The swap's flush covers this.
		n := min(blocks-1, uint64(signature.Head/size))
		return cmp.Or(in.s.Zero(ctx, blocks-n, n), in.s.Zero(ctx, 1, n))
	})
}
