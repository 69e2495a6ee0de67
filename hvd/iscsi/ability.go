package iscsi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ErrNoCompareAndWrite says that a target lacks the one command that makes a
// volume safe to share. It is an ErrUnsupported, too.
var ErrNoCompareAndWrite error = noCompareAndWrite{}

type noCompareAndWrite struct{}

func (noCompareAndWrite) Error() string {
	return "it has no COMPARE AND WRITE, by which two hosts decide who runs a VM"
}

func (noCompareAndWrite) Is(target error) bool { return target == ErrUnsupported }

// locking says by the vendor's name, in lower case, how a target comes to COMPARE AND WRITE.
var locking = map[string]string{
	"synology": "Synology calls it hardware-assisted locking; make a LUN with thick provisioning, or one whose advanced (VAAI) features are on",
	"qnap":     "QNAP calls it hardware-assisted locking (VAAI for iSCSI); update the box, and ask QNAP which kinds of LUN have it",
	"truenas":  "TrueNAS has it for zvols and files; use one of these as the extent",
	"freenas":  "FreeNAS has it since release 9.3; update the box",
	"lio-org":  "it is switched off; switch it on by targetcli's \"set attribute emulate_caw=1\" on the backstore",
	vendorTgt:  "serve the same file by Linux's own target (LIO, by targetcli) instead of tgt",
}

// vendorTgt is what tgt calls itself. Its newer releases know the command, and let others in between the comparison and the write.
const vendorTgt = "iet"

// Locking says how this target comes to COMPARE AND WRITE, if it lacks it.
func (i Inquiry) Locking() string {
	if how := locking[strings.ToLower(i.Vendor)]; how != "" {
		return how
	}
	return "ask the target's maker for it; VMware calls it ATS, or hardware-assisted locking. Linux's own target (LIO) has it"
}

// feigns says that the target's COMPARE AND WRITE, if it has one, isn't atomic.
func (i Inquiry) feigns() bool { return strings.EqualFold(i.Vendor, vendorTgt) }

// LIO reports whether the target is Linux's, or a storage box that is built on it.
func (i Inquiry) LIO() bool {
	return slices.Contains([]string{"lio-org", "synology", "qnap"}, strings.ToLower(i.Vendor))
}

// SplitsSwaps reports whether two sessions may both succeed with a COMPARE AND WRITE of the same
// old block (see Registrant.WorthSwapping), and Settle doesn't wait for the other one.
// Ending its session does: see Oust.
func (s *Session) SplitsSwaps() bool { return s.unit.inquiry.LIO() }

// lacksCompareAndWrite names the target that lacks it, and says what to do. answer is what the target said to the command, if it was asked.
func (s *Session) lacksCompareAndWrite(answer error) error {
	i := s.unit.inquiry
	name := strings.Join(strings.Fields(i.Vendor+" "+i.Product), " ")
	err := fmt.Errorf("the target calls itself %s; %w: %s", name, ErrNoCompareAndWrite, i.Locking())
	var ce *CommandError
	if errors.As(answer, &ce) {
		err = fmt.Errorf("%w (%w)", err, ce)
	}
	return s.named(err)
}

// RequireCompareAndWrite fails with ErrNoCompareAndWrite if the target lacks the
// command. What a target says of it (page B0h) can't be trusted: tgt names a limit
// and doesn't know the command. So it is asked to compare zeros with the block
// behind the last one, which isn't there; and if it were, the same zeros would be
// written.
func (s *Session) RequireCompareAndWrite(ctx context.Context) error {
	if s.unit.inquiry.feigns() {
		return s.lacksCompareAndWrite(nil)
	}
	err := s.probe(ctx, "COMPARE AND WRITE", cdbCompareAndWrite(s.blocks.Load(), 1), make([]byte, 2*s.unit.blockSize))
	if errors.Is(err, ErrUnsupported) {
		return s.lacksCompareAndWrite(err)
	}
	return err
}

// probe asks for what the target is to refuse, and fails by ErrUnsupported if it
// doesn't even know the command.
func (s *Session) probe(ctx context.Context, op string, c cdb, out []byte) error {
	_, err := s.exec(ctx, command{op: op, cdb: c, out: out, once: true, probe: true})
	var ce *CommandError
	if errors.As(err, &ce) && (ce.Status == statusConflict || ce.Status == statusCheckCondition && !ce.Sense.unknownCommand()) {
		return nil // it's the request that it refuses
	}
	return err
}
