package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
)

const (
	// giveWay is the order to stop zeroing a VM's new disks, which a host gives its partner when a user wants them changed.
	giveWay = "give way"
	// reread is the order to read the definitions now, and rereadLimit how long a user waits for that.
	// A partner that misses it, or is too old to know it, reads them within seconds by itself.
	reread      = "reread"
	rereadLimit = 2 * time.Second
	// maxOrders is how many of its partner's orders a host carries out at once.
	maxOrders = 8
	// orderLimit bounds what an order may take: a switchover waits for its VM.
	orderLimit = time.Minute
)

// obeyed are the actions on VMs that a host takes from its partner by the hosts' own session, with what becomes of the VM.
var obeyed = map[string]string{
	"shutdown":   "was told to shut down",
	"stop":       "is switched off",
	"switchover": "is switched over",
}

// told are the reasons of the events that tell of such an action.
var told = map[string]api.Reason{"shutdown": api.ReasonToldToShutdown, "stop": api.ReasonToldToStop, "switchover": api.ReasonToldToSwitchover}

// Message is what the hosts say to each other on their own session.
type Message = wire.HostControl[api.Partner, api.Outage]

// orders are those that this host has given and taken, on the present session.
type orders struct {
	mu      sync.Mutex
	conn    *session.Conn // to a partner that takes some, or nil
	last    uint64
	waiting map[uint64]chan wire.Outcome
	doing   int
}

// to is the session to a partner that takes orders, or nil.
func (o *orders) to() *session.Conn {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.conn
}

// begin makes orders possible on a session; nil ends that, and all that wait learn it.
func (o *orders) begin(c *session.Conn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, w := range o.waiting {
		close(w)
	}
	o.conn, o.waiting = c, map[uint64]chan wire.Outcome{}
}

// give sends an order. done is to be called when nobody waits for the outcome any more.
func (o *orders) give(order wire.Order) (wait <-chan wire.Outcome, done func(), err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.conn == nil {
		return nil, nil, errors.New("it isn't in session with this one")
	}
	o.last++
	n, w := o.last, make(chan wire.Outcome, 1)
	o.waiting[n] = w
	done = func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.waiting, n)
	}
	order.N = n
	if err := say(o.conn, Message{Order: &order}); err != nil {
		delete(o.waiting, n)
		return nil, nil, err
	}
	return w, done, nil
}

// ended hands an outcome to whoever waits for it.
func (o *orders) ended(r wire.Outcome) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if w, ok := o.waiting[r.N]; ok {
		delete(o.waiting, r.N)
		w <- r
	}
}

// take says whether there is room to carry out one more; finish gives that back.
func (o *orders) take() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.doing >= maxOrders {
		return false
	}
	o.doing++
	return true
}

func (o *orders) finish() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.doing--
}

// say sends a message.
func say(c *session.Conn, w Message) error {
	f, err := w.Frame()
	if err != nil {
		return err
	}
	return c.Send(f)
}

// Takes says whether the partner takes an order for such an action: one of an older release takes none.
func (l *Link) Takes(action string) bool { return obeyed[action] != "" && l.orders.to() != nil }

// Order has the partner do something to a VM that runs there, and waits for the outcome. done says what has become of the VM then.
func (l *Link) Order(ctx context.Context, vm, action string) (done string, err error) {
	if obeyed[action] == "" && l.cfg.Settings().Peer != nil {
		return "", api.Errorf(http.StatusNotFound, "a partner can't be told to %.40s a VM", action)
	}
	return obeyed[action], l.order(ctx, vm, action)
}

func (l *Link) order(ctx context.Context, vm, action string) error {
	_, err := l.exchange(ctx, wire.Order{VM: vm, Action: action})
	return err
}

// exchange sends an order and waits for its outcome, whose body it returns.
func (l *Link) exchange(ctx context.Context, o wire.Order) (string, error) {
	peer := l.cfg.Settings().Peer
	if peer == nil {
		return "", api.Refusef(http.StatusConflict, api.ReasonNoPartner, "host %s has no partner", l.cfg.Self.Name)
	}
	wait, done, err := l.orders.give(o)
	if err != nil {
		return "", api.Refusef(http.StatusServiceUnavailable, api.ReasonPartnerDown, "host %s can't be told: %v", peer.Name, err)
	}
	defer done()
	select {
	case r, ok := <-wait:
		switch {
		case !ok:
			return "", api.Refusef(http.StatusServiceUnavailable, api.ReasonUndecided, "host %s fell silent; it may have done it", peer.Name)
		case r.Status/100 != 2:
			e := api.Errorf(min(max(r.Status, 400), 599), "host %s: %s", peer.Name, r.Error)
			e.Reason = cmp.Or(api.Reason(short(r.Reason)), e.Reason)
			return "", e
		}
		return r.Body, nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// GiveWay has the partner stop what it does to a VM's disks by itself, and says whether it has.
func (l *Link) GiveWay(ctx context.Context, vm string) bool {
	return l.orders.to() != nil && l.order(ctx, vm, giveWay) == nil
}

// Reread has the partner act on a VM's changed definition, if it can be reached.
func (l *Link) Reread(ctx context.Context, vm string) {
	ctx, cancel := context.WithTimeout(ctx, rereadLimit)
	defer cancel()
	_ = l.order(ctx, vm, reread)
}

// obey carries out a partner's order, and says how it went.
func (l *Link) obey(c *session.Conn, peer string, o wire.Order) {
	r := wire.Outcome{N: o.N, Status: http.StatusOK}
	var err error
	if serve := l.calls[o.Action]; serve != nil {
		r.Body, err = l.answer(serve, o.Body)
	} else {
		err = l.carryOut(peer, o)
	}
	if err != nil {
		r.Status, r.Error = http.StatusInternalServerError, short(err.Error())
		var known *api.Error
		if errors.As(err, &known) {
			r.Status, r.Reason = known.Status, string(known.Reason)
		}
	}
	_ = say(c, Message{Outcome: &r}) // without a session nobody waits
}

func (l *Link) carryOut(peer string, o wire.Order) error {
	if o.Action == echo {
		return nil
	}
	if o.Action == giveWay {
		l.cfg.Report.Log(fmt.Sprintf("VM %s: host %s changes its disks for a user, so this host doesn't zero them meanwhile", o.VM, peer))
		return l.cfg.Host.GiveWay(o.VM)
	}
	if obeyed[o.Action] == "" && o.Action != reread {
		return api.Errorf(http.StatusNotFound, "a partner can't have a VM %.40s", o.Action)
	}
	if !l.orders.take() {
		return api.Errorf(http.StatusServiceUnavailable, "too much is under way; try again")
	}
	defer l.orders.finish()
	ctx, cancel := context.WithTimeout(context.Background(), orderLimit)
	defer cancel()
	if o.Action == reread {
		return l.cfg.Host.Reread(ctx, o.VM)
	}
	if err := l.cfg.Host.Obey(ctx, o.VM, o.Action); err != nil {
		return err
	}
	l.cfg.Report.Emit(api.EventCommand, told[o.Action], o.VM, "peer", peer)
	return nil
}
