package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/duet-ft/duet/appliance/bundle"
	"github.com/duet-ft/duet/hvd/api"
)

// updated is a host that takes an update; *api.Client is one.
type updated interface {
	Host(ctx context.Context) (api.Host, error)
	VMs(ctx context.Context) ([]api.VM, error)
	Update(ctx context.Context) (api.Update, error)
	SendUpdate(ctx context.Context, bundle io.Reader, size int64, again bool) (api.Update, error)
	TryUpdate(ctx context.Context) (api.Update, error)
}

// update shows where a host's update is, or brings a bundle onto the host, or onto both hosts one after the other.
func update(ctx context.Context, e env) error {
	short, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	both, again := e.on("pair"), e.on("again")
	switch {
	case len(e.args) == 0 && !both && !again:
		return showUpdate(short, e)
	case e.json:
		return fmt.Errorf("%w: --json shows where the host is: duet update --json", errUsage)
	case len(e.args) == 0:
		return e.misuse("FILE is missing")
	case both && e.peer == nil:
		return fmt.Errorf("%w: which is the other host? Log in to the pair, or give --peer or DUET_PEER", errUsage)
	case !both && e.guessed():
		return e.misuse("give --pair, or one of the hosts %s", listed(e.target.names(ctx)))
	}
	r, err := newRollout(e.args[0], again, e.out)
	if err != nil {
		return err
	}
	defer r.file.Close()
	r.notes = e.notes
	hosts := []updated{e.client}
	if both {
		if hosts, err = inOrder(short, e.client, e.peer); err != nil {
			return err
		}
	}
	for _, h := range hosts {
		if err := r.run(ctx, h); err != nil {
			if ctx.Err() != nil {
				return errors.New("stopped here; the host continues with its current step, and the same command resumes once it answers")
			}
			return err
		}
	}
	return nil
}

// inOrder returns the two hosts in the order of their updates. One that an interrupted command has
// left in the middle of its update comes first; it may not be able to list its VMs yet. Otherwise
// the one with fewer guests does, since each move pauses a guest.
func inOrder(ctx context.Context, a, b updated) ([]updated, error) {
	orders := [2][]updated{{a, b}, {b, a}}
	for _, order := range orders {
		if updating(ctx, order[0]) {
			return order, nil
		}
	}
	var lives [2]int
	for i, h := range orders[0] {
		list, err := h.VMs(ctx)
		if err != nil {
			return nil, err
		}
		for _, v := range list {
			if v.Here() == api.HereGuest {
				lives[i]++
			}
		}
	}
	if lives[1] < lives[0] {
		return orders[1], nil
	}
	return orders[0], nil
}

// updating reports whether a host has begun to try a release, and hasn't kept or rejected it yet.
func updating(ctx context.Context, h updated) bool {
	ctx, cancel := context.WithTimeout(ctx, hostLimit)
	defer cancel()
	u, err := h.Update(ctx)
	return err == nil && (u.Phase == api.UpdateStaged && u.Again ||
		u.Phase == api.UpdateLeaving || u.Phase == api.UpdateRestarting || u.Phase == api.UpdateTrial)
}

func showUpdate(ctx context.Context, e env) error {
	u, err := e.client.Update(ctx)
	if err != nil {
		return err
	}
	if e.json {
		return e.print(u)
	}
	return table(e.out, func(w io.Writer) {
		row(w, "runs", "Duet %s, release %d", u.Version, u.Number)
		row(w, "update", "%s", describe(u))
		row(w, "last", "%s", u.Last)
		row(w, "schedule", "%s", u.Schedule)
		row(w, "takes no updates", "%s", u.Trouble)
	})
}

// describe says in a few words what a host does.
func describe(u api.Update) string {
	text := ""
	switch u.Phase {
	case api.UpdateReceiving:
		text = "receives Duet " + u.Next
	case api.UpdateStaged:
		text = "has Duet " + u.Next + ", which doesn't run yet"
		if u.Again {
			text = fmt.Sprintf("tries Duet %s again, after %d bad tries", u.Next, u.Tries)
		}
	case api.UpdateLeaving:
		text = "its guests leave before it restarts"
	case api.UpdateRestarting:
		text = "restarts with Duet " + u.Next
	case api.UpdateTrial:
		text = "tries Duet " + u.Next
	case api.UpdateRestart:
		text = "restarts once its guests have left it"
	}
	if u.Waits != "" {
		text += ": " + u.Waits
	}
	return text
}

// scheduleUpdates has the host look for updates by itself, or ends that.
func scheduleUpdates(ctx context.Context, e env) error {
	var body []byte
	switch {
	case len(e.args) == 1 && e.args[0] == "off":
	case len(e.args) == 2:
		var err error
		if body, err = json.Marshal(map[string]string{"url": e.args[0], "at": e.args[1]}); err != nil {
			return err
		}
	default:
		return fmt.Errorf("%w: it is duet update schedule URL TIME, or duet update schedule off", errUsage)
	}
	u, err := e.client.ScheduleUpdates(ctx, body)
	if err != nil {
		return err
	}
	line := "the host looks for no updates by itself"
	if u.Schedule != "" {
		line = "the host looks for updates by itself: " + api.OneLine(u.Schedule)
	}
	_, err = fmt.Fprintln(e.out, line)
	return err
}

// rollout brings one bundle onto hosts.
type rollout struct {
	file   *os.File
	size   int64
	id     string
	name   string
	number uint64
	again  bool
	out    io.Writer
	every  time.Duration // between two looks at a host
	host   string
	told   string // the last line, without its digits

	notes    io.Writer // for progress
	progress *progress // of the present host
}

const (
	lookEvery = time.Second
	// silence is how long a host may not answer: it restarts, and servers are slow at that.
	silence = 20 * time.Minute
)

func newRollout(path string, again bool, out io.Writer) (*rollout, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil {
		var m *bundle.Manifest
		if m, err = bundle.Peek(f); err == nil {
			return &rollout{file: f, size: info.Size(), id: m.ID(), name: "Duet " + m.Version, number: m.Number, again: again, out: out, notes: io.Discard, every: lookEvery}, nil
		}
	}
	f.Close()
	return nil, fmt.Errorf("%s: %w", path, err)
}

// tell prints a line unless only its numbers are new. Those are drawn.
func (r *rollout) tell(line string) {
	r.progress.say(line)
	if bare := withoutDigits(line); bare != r.told {
		r.told = bare
		r.progress.aside(func() { fmt.Fprintf(r.out, "host %s: %s\n", r.host, api.OneLine(line)) })
	}
}

// step is what comes next on a host.
type step int

const (
	stay step = iota
	send
	try
	done
)

// next says what comes next, by the host's state; asked says that this command has had the bundle tried.
func (r *rollout) next(u api.Update, asked bool) (step, error) {
	ours := u.NextID == r.id
	switch {
	case u.Trouble != "":
		return 0, fmt.Errorf("host %s takes no updates: %s", r.host, u.Trouble)
	case u.Version == "0.1.0" && r.number > 2:
		return 0, fmt.Errorf("host %s runs Duet 0.1.0: update it to 0.2.0 first", r.host)
	case u.Phase == api.UpdateIdle && u.Runs == r.id:
		return done, nil
	case u.Phase == api.UpdateStaged && ours && u.Again:
		return stay, nil
	case asked && (u.Phase == api.UpdateIdle || u.Phase == api.UpdateStaged):
		return 0, fmt.Errorf("host %s runs on with Duet %s: %s", r.host, u.Version, u.Last)
	case u.Phase == api.UpdateStaged && ours:
		return try, nil
	case u.Phase == api.UpdateIdle || u.Phase == api.UpdateStaged:
		return send, nil
	case !ours:
		return 0, fmt.Errorf("host %s is busy with another update: %s", r.host, describe(u))
	}
	return stay, nil
}

// run brings the bundle onto a host, from wherever it is with that, and returns when the host keeps it.
func (r *rollout) run(ctx context.Context, c updated) error {
	look := time.NewTicker(r.every)
	defer look.Stop()
	h, err := c.Host(ctx)
	for err != nil && updating(ctx, c) { // after the restart, the update service is up before hvd
		<-look.C
		h, err = c.Host(ctx)
	}
	if err != nil {
		return err
	}
	r.host, r.told = h.Name, ""
	r.progress = env{notes: r.notes}.watch("host " + h.Name)
	defer r.progress.end()
	asked, heard := false, time.Now()
	for {
		ask, cancel := context.WithTimeout(ctx, hostLimit)
		u, err := c.Update(ask)
		cancel()
		if err == nil {
			heard = time.Now()
			s, err := r.next(u, asked)
			if err != nil {
				return err
			}
			if s == done {
				r.tell("runs " + r.name + ", and is as well as before")
				return nil
			}
			if err := r.do(ctx, c, s); err != nil {
				return err
			}
			// Asked for by this command or by one before, as its phase tells.
			asked = asked || u.NextID == r.id && u.Phase != api.UpdateIdle && u.Phase != api.UpdateStaged
			if s == stay {
				r.tell(describe(u))
			}
		} else if time.Since(heard) > silence {
			return fmt.Errorf("host %s hasn't answered for %v: %w", r.host, silence, err)
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (r *rollout) do(ctx context.Context, c updated, s step) error {
	switch s {
	case send:
		r.tell("gets " + r.name)
		bundle := &counter{Reader: io.NewSectionReader(r.file, 0, r.size), size: r.size, progress: r.progress, after: "all is sent, and the host checks it"}
		_, err := c.SendUpdate(ctx, bundle, r.size, r.again)
		r.progress.count(0, 0)
		return err
	case try:
		// A host that restarts at once may take its answer along, and one that has just started knows little of itself. What it
		// does shows at the next look.
		_, err := c.TryUpdate(ctx)
		if no := (*api.Error)(nil); errors.As(err, &no) && no.Status != http.StatusServiceUnavailable {
			return err
		}
	}
	return nil
}
