package pairlab

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/lio"
	"github.com/duet-ft/duet/image/target"
)

// Kinds of target that a pair may have its volume on.
const (
	// Istgt is Debian's istgt, a program that starts in a moment. It tells initiators apart by name and ISID.
	Istgt = "istgt"
	// LIO is Linux's own target, in an emulated machine of its own. It tells initiators apart by name alone.
	LIO = "lio"
	// ListedLIO is LIO with a list of the initiators that it lets in, as it was set up for the first releases of Duet: the hosts' names are
	// in it, and no VM's.
	ListedLIO = "lio-listed"
	// Mirror is the hosts' own disks. Pair.Target is then its witness, a tiny LUN on istgt.
	Mirror = "mirror"
)

// Targets are all kinds, the usual one first.
var Targets = []string{Istgt, LIO, ListedLIO, Mirror}

// CheckTarget says whether there is such a kind of target; "" is the usual one.
func CheckTarget(kind string) error {
	if kind == "" || slices.Contains(Targets, kind) {
		return nil
	}
	return fmt.Errorf("there is no target %q; there are %s", kind, strings.Join(Targets, ", "))
}

const (
	// toolName is the initiator name with which the lab itself changes the volume, in the place of a host's.
	toolName = "lab"
	// targetCore is the processor that an emulated target gets. Where there are but two, that is host b's, which has less to do while the guest boots.
	targetCore = 3
	// targetLines is how much of the target's log an error shows.
	targetLines = 5
)

// Target is what serves the volume.
type Target interface {
	// Portal is the host:port to log in to.
	Portal() string
	// IQN is the target's iSCSI name.
	IQN() string
	// Kill ends it without warning, as a power cut does.
	Kill() error
	// Restart starts it again, at the same portal. It has forgotten who may write.
	Restart(ctx context.Context) error
	// Log writes what it has printed.
	Log(w io.Writer) error
	// Stop ends it for good.
	Stop()
}

// startTarget serves the pair's volume.
func (p *Pair) startTarget(ctx context.Context, guestImage string) (Target, error) {
	if p.Mirrored() {
		return p.Witness, nil
	}
	dir := filepath.Join(p.cfg.Dir, "target")
	if p.cfg.Target == "" || p.cfg.Target == Istgt {
		t, err := target.Start(ctx, target.Config{Dir: dir, File: p.volume, User: chapUser, Secret: p.keys.secret, QuickLogins: true})
		if err != nil {
			return nil, err
		}
		return &program{t}, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	if p.cfg.modelled() { // whose disk has no kernel
		var err error
		if guestImage, err = guest.BuildMinimal(ctx, p.cfg.Log); err != nil {
			return nil, err
		}
	}
	cfg := lio.Config{
		Dir: dir, Guest: guestImage, File: p.volume, Size: p.volumeBytes, User: chapUser, Secret: p.keys.secret, Core: targetCore,
	}
	if p.cfg.Target == ListedLIO {
		for _, name := range append(Names[:], toolName) {
			cfg.Initiators = append(cfg.Initiators, nexus.Initiator(name))
		}
	}
	t, err := lio.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return &machine{t}, nil
}

// program is a target that is a program on this computer.
type program struct{ *target.Target }

// Kill implements Target.
func (p *program) Kill() error {
	p.Target.Kill()
	return nil
}

// Restart implements Target.
func (p *program) Restart(ctx context.Context) error {
	t, err := p.Target.Restart(ctx)
	if err == nil {
		p.Target = t
	}
	return err
}

// machine is a target in an emulated machine.
type machine struct{ *lio.Target }

// Portal implements Target.
func (m *machine) Portal() string { return m.Portals()[0] }

// IQN implements Target.
func (m *machine) IQN() string { return lio.IQN }

// Stop implements Target.
func (m *machine) Stop() { _ = m.Kill() } // its end is all that is wanted

// targetTail is the end of what the target has printed: of LIO, its kernel's complaints.
func (p *Pair) targetTail() []string {
	if p.Target == nil {
		return nil
	}
	var text strings.Builder
	if err := p.Target.Log(&text); err != nil {
		return []string{err.Error()}
	}
	lines := strings.Split(strings.TrimSpace(text.String()), "\n")
	return lines[max(0, len(lines)-targetLines):]
}
