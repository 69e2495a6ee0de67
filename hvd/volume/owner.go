package volume

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
)

// excluder is a session with the volume that can take away another session's right to write. An iscsi.Session is one.
type excluder interface {
	Port() iscsi.Port
	Registrations(ctx context.Context) ([]iscsi.Registration, uint32, error)
	Fence(ctx context.Context, victim iscsi.Port) error
}

// ouster can end another session, which may log in again.
type ouster interface {
	Oust(ctx context.Context, victim iscsi.Port) error
}

// excluderOf finds the excluder that b is or wraps; nil if there is none.
func excluderOf(b Blocks) excluder { return wrapped[excluder](b) }

// wrapped finds the T that b is or wraps, by the method Unwrap; nil if there is none.
func wrapped[T any](b Blocks) (none T) {
	for b != nil {
		if x, ok := b.(T); ok {
			return x
		}
		w, ok := b.(interface{ Unwrap() Blocks })
		if !ok {
			break
		}
		b = w.Unwrap()
	}
	return none
}

// isidMark stands between an initiator's name and its ISID, as in a TransportID (SPC-4, section 7.6.4.6).
const isidMark = ",i,0x"

// portText is a port as the lock block names it: NAME,i,0xISID, or the name alone if only one session has that name.
func portText(p iscsi.Port) string {
	if p.Initiator == "" || p.AnyISID {
		return p.Initiator
	}
	return p.Initiator + isidMark + hex.EncodeToString(p.ISID[:])
}

// parsePort is the reverse of portText. A port with an empty name means that the text names none.
func parsePort(text string) iscsi.Port {
	if name, digits, found := strings.CutLast(text, isidMark); found {
		isid, err := hex.DecodeString(digits)
		if err == nil && len(isid) == 6 {
			if name == "" {
				return iscsi.Port{}
			}
			return iscsi.Port{Initiator: name, ISID: [6]byte(isid)}
		}
	}
	return iscsi.Port{Initiator: text, AnyISID: text != ""}
}

// shutOut takes the right to write from the owner of a lock that is about to be taken over: the owner may be alive, with a write of its update
// under way. It learns that it was shut out when it writes again. A damaged lock block names no owner; then the owner stops by itself, as it
// reads the block before each write.
func (v *Volume) shutOut(ctx context.Context, l lockRecord) error {
	x := excluderOf(v.b)
	if x == nil {
		return nil
	}
	list, _, err := x.Registrations(ctx)
	if errors.Is(err, iscsi.ErrUnsupported) || err == nil && len(list) == 0 {
		return nil // the volume isn't reserved, so nobody can be shut out
	}
	if err != nil {
		return err
	}
	for _, p := range l.ports(list) {
		if p.Matches(x.Port()) {
			continue // this session's own earlier update: nothing of it is under way any more
		}
		err := l.exclude(ctx, x, list, nexus.WithISID(p))
		if errors.Is(err, iscsi.ErrFenced) {
			return fmt.Errorf("%w (%w)", iscsi.ErrReservationConflict, err) // as a write would say
		}
		if err != nil {
			return fmt.Errorf("VM definitions are being changed by %s, which doesn't go on and can't be shut out: %w", l.owner, err)
		}
	}
	return nil
}

// exclude shuts one port of the lock's owner out. If VMs on the owner's host use the same initiator name, that would shut them out, too. So then it only
// ends the owner's session and the writes that are under way. The owner may log in again, but doesn't go on with its update, since the lease is over.
// Owners of the first releases, which the lock block doesn't name by their port, have no lease, and are always shut out.
func (l lockRecord) exclude(ctx context.Context, x excluder, list []iscsi.Registration, p iscsi.Port) error {
	host, _, _ := nexus.Holder(p.Initiator)
	if o, ok := x.(ouster); ok && l.port.Initiator != "" && nexus.Shared(list, host) {
		if err := o.Oust(ctx, p); !iscsi.Barred(err) {
			return err
		}
	}
	return x.Fence(ctx, p)
}

// ports are those by which the lock's owner may write. The first releases put only the computer's name into the lock block. Then ports returns those of
// the daemon and the volume commands on that computer, or on all computers if none has that name.
func (l lockRecord) ports(list []iscsi.Registration) []iscsi.Port {
	if l.port.Initiator != "" {
		return []iscsi.Port{l.port}
	}
	var named, all []iscsi.Port
	for _, r := range list {
		name := strings.ToLower(r.Port.Initiator)
		host, slot, ofHost := nexus.Holder(name)
		daemon := ofHost && slot == nexus.Daemon && (r.Port.AnyISID || r.Port.HasISID(nexus.ISID(nexus.Daemon)))
		tool, ofTool := strings.CutPrefix(name, nexus.Initiator(nexus.Tool))
		if !daemon && (!ofTool || ofHost) { // ofHost: a VM's port, on a host whose name begins as those of the volume commands do
			continue
		}
		all = append(all, r.Port)
		if owner := strings.ToLower(l.owner); daemon && host == owner || ofTool && tool == owner {
			named = append(named, r.Port)
		}
	}
	if named != nil {
		return named
	}
	return all
}
