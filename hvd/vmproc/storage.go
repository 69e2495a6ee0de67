package vmproc

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/warden"
)

// storage is the VM's session with the volume, and what it uses there.
type storage struct {
	share   volume.Share // as the process began with it
	session *iscsi.Session
	disks   []*volume.DiskIO // those of the definition, then the one for cloud-init if it has that
	extras  *volume.Extras   // nil: the VM has none
	arbiter *arbiter.Executor
	counter arbiter.Counter
	blocks  volume.Blocks                // the session, on which the disks are opened
	latest  atomic.Pointer[volume.Share] // see latestShare
	looked  chan struct{}                // rung after each look
	// streamedCD is the ID of the disc that a backup reads, or 0.
	streamedCD atomic.Uint32
	// takesBack says whether a guest that starts may give blocks back to the volume; nil: no.
	takesBack   func(context.Context) bool
	catching    chan struct{} // see catchUp; it guards caughtUp
	caughtUp    time.Time
	regaining   sync.Mutex // see regain
	splitsSwaps bool       // see iscsi.Session.SplitsSwaps

	remembered stamp.Proof                 // by the host, when the process began
	guard      atomic.Pointer[stamp.Guard] // nil until the protocol is set up

	rank   atomic.Uint32 // the host's upkeep.Rank, as the daemon told it
	cutOff func() bool   // asks the warden for the carrier; nil: it isn't known
	raced  atomic.Uint64 // the last epoch for which giveWay has waited
}

// arbiterTimeout bounds the requests to the volume that a VM can start without.
const arbiterTimeout = 5 * time.Second

// openVolume logs in with a session that only this VM uses, so that fencing it
// touches no other, and lets it write: this process has sent nothing yet, so
// nothing old can land. A fenced copy never comes back here; its process ends.
func (p *Process) openVolume(ctx context.Context, hello warden.Hello) (err error) {
	p.share, p.remembered, p.cutOff = hello.Share, hello.Proof, p.warden.CutOff
	if err := p.logIn(ctx, hello.Shared); err != nil {
		return err
	}
	if err := p.session.Join(ctx); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, arbiterTimeout)
	p.complain(p.registrant(p.session).Succeed(limited)) // a portal that is away now is no reason not to start the VM
	cancel()
	if err := p.openDisks(p.session); err != nil {
		return err
	}
	p.arbiter = &arbiter.Executor{Blocks: p.session, LBA: p.share.Arbiter, Size: p.share.BlockSize, Settle: p.session.Settle}
	p.counter = arbiter.Counter{Blocks: p.session, LBA: p.share.Counter}
	p.takesBack = func(ctx context.Context) bool {
		ctx, cancel := context.WithTimeout(ctx, arbiterTimeout)
		defer cancel()
		yes, err := p.share.TakesBack(ctx, p.session)
		p.complain(err) // the guest starts all the same, and keeps its space
		return yes
	}
	go p.watchTarget(p.life, p.session)
	return nil
}

// watched is the part of an iscsi.Session that watchTarget uses.
type watched interface {
	Overdue() bool
	Write(ctx context.Context, lba uint64, p []byte) error
	Sync(ctx context.Context) error
}

// watchTarget finds writes that the target has dropped. The guest's later requests wait for such a
// write, so this sends the write and the flush that show whether the target is merely slow.
func (p *Process) watchTarget(ctx context.Context, s watched) {
	// Only the first sector of the counter has a meaning. With blocks of 4 KiB there is no other.
	spare := make([]byte, arbiter.CounterSize-p.share.BlockSize)
	for tick := time.Tick(arbiterTimeout); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		if s.Overdue() && (len(spare) == 0 || s.Write(ctx, p.share.Counter+1, spare) == nil) {
			_ = s.Sync(ctx) // the session counts a failure, and the disks then write again
		}
	}
}

// openDisks opens what the VM has on the volume.
func (p *Process) openDisks(b volume.Blocks) (err error) {
	if p.disks, p.extras, err = p.share.Open(b); err == nil && p.def.CloudInit != nil {
		p.disks = append(p.disks, p.extras.Seed)
	}
	p.blocks, p.catching, p.looked = b, make(chan struct{}, 1), make(chan struct{}, 1)
	for _, d := range p.disks {
		d.OnBeyond(p.catchUp)
	}
	return err
}

// logIn opens the VM's session. A target may have a list of the initiators that it lets in, with the host's name alone.
func (p *Process) logIn(ctx context.Context, shared bool) error {
	cfg := nexus.VMConfig(*p.host.Volume, p.host.Name, p.def.Slot, shared)
	cfg.Entrance, cfg.Notify, cfg.OnReconnect = p.warden, p.say, p.rejoin
	s, err := iscsi.Dial(ctx, cfg)
	if err == nil {
		if err = p.share.On(ctx, s); err != nil {
			s.Close()
		}
	}
	if !shared && barred(err) {
		p.note("", fmt.Sprintf("the volume's target lets in %s and not %s, so this VM goes by the host's name; add the VM's name to the target's list of initiators",
			nexus.Initiator(p.host.Name), cfg.Initiator))
		return p.logIn(ctx, true)
	}
	if err == nil {
		p.session, p.splitsSwaps = s, s.SplitsSwaps()
		p.signs.served, p.signs.sharedErrors = s.Served, s.SharedErrors
	}
	return err
}

// barred says that the target keeps an initiator from a volume that others see. Many let everybody log in, and show nothing to who isn't on their
// list, or, as Linux's target does at LUN 0, an empty unit.
func barred(err error) bool {
	var refused *iscsi.LoginError
	var failed *iscsi.CommandError
	return errors.As(err, &refused) && refused.Forbidden() || errors.As(err, &failed) && failed.Sense.Code == 0x25 || errors.Is(err, volume.ErrNotDuet)
}
