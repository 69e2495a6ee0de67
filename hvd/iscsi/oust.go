package iscsi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"
)

// Oust is the function Oust for another port of this session's target.
func (s *Session) Oust(ctx context.Context, victim Port) error {
	cfg := s.cfg
	cfg.Initiator, cfg.ISID = victim.Initiator, victim.ISID
	if s.usedPortal() != cfg.Portal { // this one is known to work
		cfg.Portal, cfg.Second = cfg.Second, cfg.Portal
	}
	return Oust(ctx, cfg)
}

// Oust ends the session that has the name and ISID of cfg, be it another initiator's or an earlier one of this initiator. It logs in with both,
// and the target ends the old session and its commands first (session reinstatement, RFC 7143, section 6.3.5). When Oust returns, none of
// these commands is executed any more; the ousted initiator may log in again. A LoginError says that the target lets nobody in by that name.
// If the target tells a discovery that the two portals are of different groups, Oust ends the sessions by both.
func Oust(ctx context.Context, cfg Config) error {
	cfg, err := cfg.complete()
	if err != nil {
		return err
	}
	portals := cfg.portals()
	for i, portal := range portals {
		group, e := replace(ctx, cfg, portal)
		if e == nil {
			if other := portals[len(portals)-1-i]; other != portal && otherGroup(ctx, cfg, portal, group, other) {
				if _, err := replace(ctx, cfg, other); err != nil {
					return fmt.Errorf("portal %s, of another portal group than %s: %w", other, portal, err)
				}
			}
			return nil
		}
		if i == 0 {
			err = e
		}
	}
	return err
}

// OustAll calls oust for each port. It skips those that the target refuses to let in, as with a
// list of initiators that lacks the VMs' names: those have no session either. A port whose CHAP
// secret is refused may well have one, so that is an error: nothing else waits for its swap.
func OustAll(ctx context.Context, ports []Port, oust func(context.Context, Port) error) error {
	for _, p := range ports {
		if err := oust(ctx, p); errors.Is(err, ErrAuth) || err != nil && !Barred(err) {
			return fmt.Errorf("can't end the session of %s: %w", p.Initiator, err)
		}
	}
	return nil
}

// maxLoginRaces limits how often replace tries again. istgt holds a login for a second or more, and the newest login ends all others of that port.
// The replaced initiator loses only when it pauses for longer than that, which a Session does after five logins that have failed.
const maxLoginRaces = 24

// replace logs in with a session's name and ISID, which ends that session, and logs out. It returns the portal group. The initiator of the
// replaced session may log in again at once, which ends this login: then replace tries again.
func replace(ctx context.Context, cfg Config, portal string) (group int, err error) {
	if cfg.Entrance != nil {
		return cfg.Entrance.Replace(ctx, cfg.loginAt(portal))
	}
	st, err := connect(ctx, cfg, portal, false)
	for range maxLoginRaces {
		if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, syscall.ECONNRESET) {
			break
		}
		st, err = connect(ctx, cfg, portal, false)
	}
	if err != nil {
		return unknownGroup, err
	}
	h := header{0: byte(opLogoutRequest) | flagImmediate, 1: flagFinal} // reason 0: close the session
	h.put32(24, st.cmdSN)
	h.put32(28, st.expStatSN)
	if st.framing.write(st.bw, &h, nil) == nil {
		_ = st.bw.Flush()
	}
	st.nc.Close()
	return st.p.portalGroup, nil
}

// otherGroup asks a portal whether another one is of another group.
func otherGroup(ctx context.Context, cfg Config, portal string, group int, other string) bool {
	list, err := discoverAt(ctx, cfg, portal)
	if err != nil {
		return false // LIO and tgt take another user and password for a discovery, and all their portals are of one group
	}
	for _, t := range list {
		for _, p := range t.Portals {
			if t.Target == cfg.Target && p.Address == other && p.Group != group {
				return true
			}
		}
	}
	return false
}
