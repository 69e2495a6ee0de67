package mirror

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

// controlSocket takes one call for each connection, in JSON. A read's data follows its answer.
// Both ends are the same program.
const controlSocket = "control.sock"

type call struct {
	Name     string
	Device   string
	Host     string
	Partial  bool  // a forced start may use a partial disk
	Off, Len int64 // of a read, in the volume; Len is also the size to grow to
}

type answer struct {
	Status     api.Mirror
	Error      string
	Disk       api.MirrorDisk // the one that a forced start or an OwnDisk would use
	Bytes      int64          // of the volume on that disk
	BlockSize  int
	Unreadable bool
}

// Client controls the process whose Config.Dir is Dir. Its errors are lines for people.
type Client struct{ Dir string }

// Status returns the mirror's state. It leaves a range's VM and disk to the caller.
func (c Client) Status(ctx context.Context) (api.Mirror, error) {
	a, err := c.call(ctx, call{Name: "status"})
	return a.Status, err
}

// Force makes this host's disk Sole, on a person's word that the partner or its disk is gone. If
// that disk is partial or missing, it prefers a complete one that the host has used before. A
// partial disk needs the person's consent.
func (c Client) Force(ctx context.Context, partial bool) error {
	return c.do(ctx, call{Name: "force", Partial: partial})
}

// CanForce returns the disk that Force would use and the error with which it would refuse now, and
// changes nothing.
func (c Client) CanForce(ctx context.Context, partial bool) (api.MirrorDisk, error) {
	a, err := c.call(ctx, call{Name: "can-force", Partial: partial})
	return a.Disk, err
}

// Grow begins to enlarge the volume to size, or for 0 to api.Mirror.MaxBytes.
func (c Client) Grow(ctx context.Context, size int64) error {
	return c.do(ctx, call{Name: "grow", Len: size})
}

// Keep has that host's copy of the last scrub's mismatches written to the other disk.
func (c Client) Keep(ctx context.Context, host string) error {
	return c.do(ctx, call{Name: "keep", Host: host})
}

// UseOlderCopy overwrites the sectors that keep a resync from ending with what another disk has
// there: see api.MirrorRange.OlderCopy. It is for the leader's host.
func (c Client) UseOlderCopy(ctx context.Context) error { return c.do(ctx, call{Name: "older"}) }

// Replace erases a device and uses it instead of this host's disk, which it may be. The partner
// must have the current data. Unless a working disk is copied, the partner's data wins a conflict
// or a scrub's mismatch.
func (c Client) Replace(ctx context.Context, device string) error {
	return c.do(ctx, call{Name: "replace", Device: device})
}

// Scrub starts a comparison of both disks.
func (c Client) Scrub(ctx context.Context) error { return c.do(ctx, call{Name: "scrub"}) }

// ZeroUnreadable overwrites the sectors that keep a resync from ending with zeros. It is for the
// leader's host.
func (c Client) ZeroUnreadable(ctx context.Context) error { return c.do(ctx, call{Name: "zero"}) }

// Leave hands the volume over to the partner, just before a reboot. If the host is still up after
// two minutes, its disk rejoins.
func (c Client) Leave(ctx context.Context) error { return c.do(ctx, call{Name: "leave"}) }

// Park says that both hosts are about to stop, so that both disks stay Paired: for two minutes,
// the process neither hands over nor claims. The volume stalls once either host has stopped.
func (c Client) Park(ctx context.Context, on bool) error {
	if on {
		return c.do(ctx, call{Name: "park"})
	}
	return c.do(ctx, call{Name: "unpark"})
}

func (c Client) do(ctx context.Context, request call) error {
	_, err := c.call(ctx, request)
	return err
}

func (c Client) call(ctx context.Context, request call) (answer, error) {
	return c.read(ctx, request, nil)
}

// read is a call whose answer is followed by data, unless it is an error.
func (c Client) read(ctx context.Context, request call, data []byte) (answer, error) {
	var a answer
	conn, err := new(net.Dialer).DialContext(ctx, "unix", filepath.Join(c.Dir, controlSocket))
	if err == nil {
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		if err = json.NewEncoder(conn).Encode(request); err == nil {
			a, err = readAnswer(bufio.NewReader(conn), data)
		}
	}
	switch {
	case err != nil:
		return answer{}, fmt.Errorf("the mirror's process doesn't answer: %w", err)
	case a.Error != "":
		return answer{Unreadable: a.Unreadable, Disk: a.Disk}, errors.New(a.Error)
	}
	return a, nil
}

func readAnswer(r *bufio.Reader, data []byte) (a answer, err error) {
	line, err := r.ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, &a)
	}
	if err == nil && a.Error == "" {
		_, err = io.ReadFull(r, data)
	}
	return a, err
}

func (p *process) serveControl(ctx context.Context, l net.Listener) {
	for ctx.Err() == nil {
		conn, err := l.Accept()
		if err != nil {
			sleep(ctx, p.Heartbeat)
			continue
		}
		go func() {
			defer conn.Close()
			var c call
			var a answer
			if json.NewDecoder(io.LimitReader(conn, 64<<10)).Decode(&c) != nil {
				return
			}
			ctx, cancel := context.WithTimeout(ctx, p.limitOf(c))
			defer cancel()
			if c.Name == "read" {
				p.serveRead(ctx, c, conn)
				return
			}
			if err := p.control(ctx, c, &a); err != nil {
				a.Error = api.OneLine(err.Error())
			}
			p.do(func(*core.Node) { a.Status = p.status() })
			_ = json.NewEncoder(conn).Encode(a) // the caller may have given up
		}()
	}
}

// limitOf is how long a call may take. After its hand-over, a replacement may have to write the
// whole map, and a disk has as long for that as for any other write.
func (p *process) limitOf(c call) time.Duration {
	if c.Name == "replace" {
		return handOverLimit + p.Stall
	}
	return handOverLimit
}

func (p *process) control(ctx context.Context, c call, a *answer) (err error) {
	switch c.Name {
	case "force", "can-force":
		a.Disk, err = p.force(ctx, c.Partial, c.Name == "force")
	case "own-disk":
		return p.findOwnDisk(c.Device, a)
	case "grow":
		return p.grow(ctx, c.Len)
	case "keep":
		return p.keep(c.Host)
	case "replace":
		return p.replace(ctx, c.Device)
	case "leave":
		return p.leave(ctx)
	case "zero", "older":
		return p.giveUpLost(c.Name == "zero")
	case "scrub":
		p.do(func(*core.Node) { err = p.askForScrub() })
	case "park":
		p.do(func(n *core.Node) {
			if p.parkedUntil = time.Now().Add(stopLasts); n != nil {
				n.Clean(true)
			}
		})
	case "unpark":
		p.do(func(*core.Node) { p.parkedUntil = time.Time{} })
	}
	return err
}

// leave returns once the partner serves without this host's disk.
func (p *process) leave(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, handOverLimit)
	defer cancel()
	var begun bool
	if !p.await(ctx, func(n *core.Node) bool {
		v := p.view()
		switch behind := v.State == core.Behind || v.Stale; {
		case behind && begun: // leaving a resync ends the stream, and the next one has the answer
		case p.stream.Load() == nil, v.State == core.Sole, behind && !p.partnerReport().usable(api.DiskSole, api.DiskPaired):
			err = fmt.Errorf("host %s can't take the volume over from host %s now", p.partner, p.self)
			return true
		}
		if p.leavingUntil = time.Now().Add(stopLasts); n != nil && !v.Leaving {
			n.Leave(true)
		}
		begun = true
		s := p.stream.Load()
		return s != nil && s.serving && s.report.Disk.State == api.DiskSole
	}) {
		err = fmt.Errorf("host %s hasn't taken the volume over within %v", p.partner, handOverLimit)
	}
	if err != nil {
		p.do(func(*core.Node) { p.leavingUntil = time.Time{} })
	}
	return err
}
