// Package guestagent is the host's client of the agents in a guest: qemu-guest-agent on a virtio
// serial port (qemu.go), and Duet's own on vsock (duet.go). hvd/vmproc has one for each live guest.
//
// What an agent sends is untrusted. Replies are bounded, kept only while a request waits for them,
// and leave this package as numbers, parsed addresses or one short line of text (reply.go).
package guestagent

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// The agents' names.
const (
	QEMU = "qemu-guest-agent"
	Duet = "duet-agent"
)

// ErrAbsent says that no agent listens.
var ErrAbsent = errors.New("no guest agent answers")

// Config connects the client to a guest.
type Config struct {
	// Send queues an input for the serial port (event.AgentOf), and reports whether it was taken.
	// It must not block.
	Send func(request []byte, frozen bool) bool
	// Dial connects to a vsock port.
	Dial func(ctx context.Context, port uint32) (net.Conn, error)
	// HasVsock reports whether the guest has a driver for vsock. Without one, Dial only times out.
	HasVsock func(context.Context) bool
	// Slowdown multiplies all time limits, for emulated hosts.
	Slowdown int
}

type limits struct {
	probe  time.Duration // for Duet's agent to answer for the first time
	answer time.Duration // for a request that takes no work
	freeze time.Duration // the guest writes its page cache first
	hook   time.Duration // the same with qemu-guest-agent, which runs hooks or waits for VSS
	thaw   time.Duration // of that agent
	hold   time.Duration // how long the guest stays frozen
}

// agent is either of them.
type agent interface {
	name() string
	ping(context.Context) error
	addresses(context.Context) ([]string, error)
	shutdown(context.Context) error
	// freeze returns how many file systems are frozen. Unless it fails, thaw must be called once.
	freeze(context.Context) (frozen int, thaw func() (thawed int, err error), err error)
}

// Status is what was last heard of a guest.
type Status struct {
	Agent     string   // QEMU or Duet; empty: none answers
	Addresses []string // IPv4 first
}

// Agents talks to whichever agent a guest has. It may be used concurrently.
type Agents struct {
	life     context.Context
	limits   limits
	qemu     *qemu
	duet     *duet
	status   atomic.Pointer[Status]
	stopping sync.Mutex
}

// New returns the client for a guest that runs on this host until life ends.
func New(life context.Context, cfg Config) *Agents {
	second := time.Duration(max(1, cfg.Slowdown)) * time.Second
	l := limits{probe: 2 * second, answer: 15 * second, freeze: 60 * second, hook: 3600 * second, thaw: 180 * second, hold: 10 * second}
	a := &Agents{life: life, limits: l, qemu: newQEMU(life, cfg.Send, l), duet: &duet{life: life, cfg: cfg, limits: l}}
	a.status.Store(&Status{})
	return a
}

// Start is called once when the guest goes live, with the state of its serial port. If the former
// primary has left the guest frozen, it is thawed.
func (a *Agents) Start(open, frozen bool) {
	a.qemu.owed.Store(frozen)
	a.qemu.opened(open)
	go a.qemu.keepThawed()
}

// Opened takes a change of the serial port's state. It doesn't block.
func (a *Agents) Opened(open bool) { a.qemu.opened(open) }

// Received takes the guest's output on the serial port. It doesn't block.
func (a *Agents) Received(p []byte) { a.qemu.received(p) }

// first tries the agents until one succeeds. qemu-guest-agent is preferred for its freeze hooks.
func (a *Agents) first(try func(agent) error) error {
	errQEMU := try(a.qemu)
	if errQEMU == nil || errors.Is(errQEMU, errThawing) {
		return errQEMU
	}
	errDuet := try(a.duet)
	if errors.Is(errDuet, ErrAbsent) && !errors.Is(errQEMU, ErrAbsent) {
		return errQEMU
	}
	return errDuet
}

// Ping fails unless an agent answers.
func (a *Agents) Ping(ctx context.Context) error {
	return a.first(func(x agent) error { return x.ping(ctx) })
}

// Refresh brings Status up to date.
func (a *Agents) Refresh(ctx context.Context) {
	var s Status
	_ = a.first(func(x agent) error { // Status shows a failure
		addresses, err := x.addresses(ctx)
		if _, refused := errors.AsType[*refusal](err); err == nil || refused && s.Agent == "" {
			s = Status{x.name(), addresses}
		}
		return err
	})
	a.status.Store(&s)
}

// Status is the result of the last Refresh.
func (a *Agents) Status() Status { return *a.status.Load() }

// ShutDownAfter has an agent power the guest off if that still runs after a delay. It returns at
// once, and does nothing while an earlier call is under way.
func (a *Agents) ShutDownAfter(delay time.Duration) {
	if !a.stopping.TryLock() {
		return
	}
	go func() {
		defer a.stopping.Unlock()
		select {
		case <-a.life.Done():
		case <-time.After(delay):
			_ = a.first(func(x agent) error { return x.shutdown(a.life) }) // the status shows a guest that runs on
		}
	}()
}
