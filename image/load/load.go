package load

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// Config describes the clients.
type Config struct {
	// Dial makes a connection to the server.
	Dial func(ctx context.Context) (net.Conn, error)
	// Clients is how many there are. Default: 8.
	Clients int
	// First is the number that the first client's keys have: on a server that had clients before, one that they hadn't.
	First int
	// Slots is how many keys each client sets in turn, and so how many values it can read back. Default: 1000.
	Slots int
	// Shared is how many keys all clients read and write, every third request of each; their history is judged by
	// porcupine. Default: none.
	Shared int
	// Pause is how long a client waits between an answer and its next request. Default: 20 ms.
	Pause time.Duration
	// Timeout is how long a client waits for an answer before it takes the connection for lost. Default: an hour, for callers see
	// sooner that nothing gets on.
	Timeout time.Duration
}

// Load are running clients.
type Load struct {
	clients []*client
	dial    func(ctx context.Context) (net.Conn, error)
	share   *share // nil: no key is shared
	timeout time.Duration
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	mu      sync.Mutex
	rec     recorder
	newest  []time.Time   // for each connection, when its newest answered request was sent
	broken  error         // how the first connection broke
	changed chan struct{} // closed and replaced at each answer, and when a connection breaks
	resting time.Duration // see Rest
	rested  chan struct{} // closed when the rest ends; nil: there is none
}

// Start connects all clients and sets them to work. Cancelling ctx ends them, as Close does.
func Start(ctx context.Context, cfg Config) (*Load, error) {
	setDefault(&cfg.Clients, 8)
	setDefault(&cfg.Slots, 1000)
	setDefault(&cfg.Pause, 20*time.Millisecond)
	setDefault(&cfg.Timeout, time.Hour)
	l := &Load{dial: cfg.Dial, timeout: cfg.Timeout, newest: make([]time.Time, cfg.Clients), changed: make(chan struct{})}
	for i := range cfg.Clients {
		conn, err := cfg.Dial(ctx)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("client %d can't connect: %w", i, err), l.closeConns())
		}
		c := &client{
			number: i, conn: conn, in: newReplyReader(conn), turn: make(chan struct{}, 1),
			ledger: newLedger(fmt.Sprint(cfg.First+i), cfg.Slots), timeout: cfg.Timeout, pause: cfg.Pause, note: l.answer, lost: l.lose, rest: l.rest,
		}
		c.give()
		l.clients = append(l.clients, c)
	}
	if cfg.Shared > 0 {
		if err := l.beginShared(cfg.Shared); err != nil {
			return nil, errors.Join(err, l.closeConns())
		}
	}
	l.rec.begin(time.Now(), cfg.Clients)
	ctx, l.cancel = context.WithCancel(ctx)
	for _, c := range l.clients {
		l.wg.Go(func() { c.run(ctx) })
	}
	l.wg.Go(func() { // a client that waits for an answer must notice
		<-ctx.Done()
		_ = l.closeConns() // they are of no more use
	})
	return l, nil
}

func setDefault[T int | time.Duration](v *T, d T) {
	if *v == 0 {
		*v = d
	}
}

func (l *Load) closeConns() error {
	var errs []error
	for _, c := range l.clients {
		errs = append(errs, c.conn.Close())
	}
	return errors.Join(errs...)
}

// Close ends the clients.
func (l *Load) Close() {
	l.cancel()
	l.wg.Wait()
}

func (l *Load) answer(connection int, sent, got time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rec.answer(connection, sent, got)
	l.newest[connection] = sent
	l.signal()
}

func (l *Load) lose(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.broken == nil {
		l.broken = err
	}
	l.signal()
}

func (l *Load) signal() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// ReadBack is how many values the last Check has read so far.
func (l *Load) ReadBack() (n int) {
	for _, c := range l.clients {
		n += int(c.readBack.Load())
	}
	return n
}

// Waiting is how many connections have got no answer to a request that they sent after from.
func (l *Load) Waiting(from time.Time) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range l.newest {
		if !t.After(from) {
			n++
		}
	}
	return n
}

// Window ends the present window of time, begins the next, and returns the one that has ended.
func (l *Load) Window() Window {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	w := l.rec.end(now)
	l.rec.begin(now, len(l.clients))
	return w
}

// Answered waits until every connection has got an answer to a request that it sent after this call. It fails as soon
// as one has broken.
func (l *Load) Answered(ctx context.Context) error {
	from := time.Now()
	for {
		l.mu.Lock()
		changed, broken := l.changed, l.broken
		l.mu.Unlock()
		if broken != nil {
			return broken
		}
		waiting := l.Waiting(from)
		if waiting == 0 {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%d of %d connections wait for an answer since %s ago: %w",
				waiting, len(l.clients), time.Since(from).Round(time.Millisecond), context.Cause(ctx))
		}
	}
}

// Pause lets no client make a request after the one that it makes, until resume is called.
func (l *Load) Pause(ctx context.Context) (resume func(), err error) {
	for i, c := range l.clients {
		if err := c.take(ctx); err != nil {
			for _, d := range l.clients[:i] {
				d.give()
			}
			return nil, fmt.Errorf("client %d waits for an answer: %w", i, err)
		}
	}
	return sync.OnceFunc(func() {
		for _, c := range l.clients {
			c.give()
		}
	}), nil
}

// Rest has each client wait for d more before each request, until end is called. That time is no part of a window's Gap.
func (l *Load) Rest(d time.Duration) (end func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	rested := make(chan struct{})
	l.resting, l.rested = d, rested
	return sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.rested = nil
		close(rested)
	})
}

func (l *Load) rest(ctx context.Context, connection int) {
	l.mu.Lock()
	d, rested := l.resting, l.rested
	if rested == nil {
		l.mu.Unlock()
		return
	}
	l.rec.idle(connection, time.Now().Add(d))
	l.mu.Unlock()
	select {
	case <-time.After(d):
	case <-rested:
	case <-ctx.Done():
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rec.idle(connection, time.Now())
}

// Cut ends the clients' connections, whose server is gone without a word. Nothing else ends the wait of a client whose request had arrived.
// Check then reads back over a new connection.
func (l *Load) Cut() {
	for _, c := range l.clients {
		_ = c.conn.Close() // it may be closed already
	}
}

// Result is where the clients stand.
type Result struct {
	// Connections is how many there are, Resets how many of them broke.
	Connections, Resets int
	// Acknowledged counts writes that the server acknowledged.
	Acknowledged int
	Findings
	// Broken is how the first connection broke.
	Broken error
}

// Err says what is wrong: a connection broke, a write was lost, or there was none. nil: nothing is.
func (r Result) Err() error {
	switch {
	case r.Resets > 0 || !r.OK():
		return fmt.Errorf("of %d acknowledged writes: %v; %d of %d connections reset (%v)", r.Acknowledged, r.Findings, r.Resets, r.Connections, r.Broken)
	case r.Acknowledged == 0:
		return errors.New("nothing was written, so nothing was tested")
	}
	return nil
}

// Check stops the clients for a moment and reads all back that was acknowledged, each client's over its own
// connection, or over another one if that is broken. It must not be called while Pause holds.
func (l *Load) Check(ctx context.Context) (Result, error) {
	for _, c := range l.clients {
		c.readBack.Store(0)
	}
	resume, err := l.Pause(ctx)
	if err != nil {
		return Result{}, err
	}
	defer resume()
	replies := make([][]reply, len(l.clients))
	var wg sync.WaitGroup
	for i, c := range l.clients {
		if c.broken == nil {
			wg.Go(func() { replies[i], _ = c.read(c.ledger.keys()) }) // the error is the client's from now on
		}
	}
	wg.Wait()
	result := Result{Connections: len(l.clients)}
	for i, c := range l.clients {
		if c.broken != nil {
			replies[i] = l.readOver(ctx, c.ledger.keys())
		}
	}
	for i, c := range l.clients {
		if c.broken != nil {
			result.Resets++
		}
		result.Acknowledged += c.ledger.acknowledged
		result.add(c.ledger.check(replies[i]))
	}
	if l.share != nil {
		result.add(l.share.check(l.readOver(ctx, l.share.names())))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	result.Broken = l.broken
	return result, context.Cause(ctx)
}

// beginShared reads what the shared keys are, and has the clients use them from now on.
func (l *Load) beginShared(keys int) error {
	s := &share{history: newHistory(keys), begun: time.Now()}
	replies, err := l.clients[0].read(s.names())
	if err != nil {
		return err
	}
	for i, r := range replies {
		s.history.start[i] = r.text
	}
	l.share = s
	for _, c := range l.clients {
		c.share = s
	}
	return nil
}

// readOver reads keys over the first connection that works, or over a new one if none does.
func (l *Load) readOver(ctx context.Context, keys []string) []reply {
	for _, c := range l.clients {
		if c.broken == nil {
			if replies, err := c.read(keys); err == nil {
				return replies
			}
		}
	}
	conn, err := l.dial(ctx)
	if err != nil {
		return nil
	}
	defer conn.Close()
	c := &client{conn: conn, in: newReplyReader(conn), timeout: l.timeout, lost: func(error) {}}
	replies, _ := c.read(keys) // what is missing is unread
	return replies
}
