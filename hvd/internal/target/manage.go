package target

import (
	"slices"

	"github.com/duet-ft/duet/hvd/internal/pdu"
)

// Task management functions and their responses (RFC 7143, sections 11.5.1 and 11.6.1).
const (
	functionAbortTask = 1
	functionResetUnit = 5

	functionComplete     = 0
	functionNoTask       = 1
	functionNotSupported = 5
)

// manage takes a task management function. A command that is in the store can't be stopped, so the
// response waits for it.
func (s *session) manage(h *pdu.Header) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	k, err := s.open(h)
	if k == nil {
		return err
	}
	var own []*task
	r, function := replyTo(h, pdu.OpTaskResponse), h[1]&^pdu.FlagFinal
	switch {
	case !k.forUnit() || function != functionAbortTask && function != functionResetUnit:
		r[2] = functionNotSupported
	default:
		own = s.abort(func(o *task) bool { return function != functionAbortTask || o.h.ITT() == h.U32(20) })
		if function == functionAbortTask && len(own) == 0 {
			r[2] = functionNoTask
		}
	}
	reset := function == functionResetUnit && r[2] == functionComplete
	if reset {
		for o := range s.sessions {
			o.cancel()
			o.reset = true
		}
	}
	go func() {
		s.mu.Lock()
		err := s.awaitActive(func(o *task) bool { return reset && o.aborted })
		if err == nil {
			err = s.awaitClosed(own)
		}
		s.mu.Unlock()
		if err == nil {
			err = s.confirm()
		}
		k.finish(err, &r, func() error { return s.write(&r, nil) })
	}()
	return nil
}

// abort ends some of the session's commands without an answer, and returns them. Only the
// goroutine that reads calls it; Target.mu is held.
func (s *session) abort(match func(*task) bool) (list []*task) {
	for _, k := range s.tasks {
		if k.h.Op() == pdu.OpSCSICommand && match(k) {
			k.aborted, k.silent = true, true
			list = append(list, k)
		}
	}
	// One that waits behind another's data must not hold up the response.
	s.intake = slices.DeleteFunc(s.intake, func(k *task) bool {
		if k.silent {
			s.set.enter(k)
		}
		return k.silent
	})
	s.admit()
	return list
}

// cancel makes the commands that haven't started end with TASK ABORTED; Target.mu is held.
func (s *session) cancel() {
	for _, k := range s.tasks {
		k.aborted = true
	}
}

// awaitClosed waits until tasks of this session are gone; Target.mu is held.
func (s *session) awaitClosed(list []*task) error {
	return s.await(func() bool {
		return !slices.ContainsFunc(list, func(k *task) bool { return s.tasks[k.h.ITT()] == k })
	})
}

// logout ends the session's commands and answers. It always returns an error.
func (s *session) logout(h *pdu.Header) error {
	s.mu.Lock()
	err := s.awaitClosed(s.abort(func(*task) bool { return true }))
	s.mu.Unlock()
	if err == nil {
		r := replyTo(h, pdu.OpLogoutReply)
		_ = s.send(&r, nil) // the session ends either way
	}
	return errEnded
}
