package vmproc

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
)

// Two builds of hvd or of the kernel may differ: while a pair is updated one host
// runs the new release and the other the old one, and a guest moves between them.
// What they must do alike has version numbers. Should two kernels do it differently
// all the same, the fingerprints find that, as any divergence.

// hostTraits are this host's, whose KVM supports these flags and leaves.
func hostTraits(flags uint64, leaves []kvm.CPUID) (wire.Traits, error) {
	cpu := machine.CPUOf(leaves)
	t := wire.Traits{
		Log: event.Version, Machine: machine.Version, Counts: fmt.Sprintf("%#x", flags),
		CPU: cpu.Name, Leaves: cpu.Fingerprint,
	}
	info, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return wire.Traits{}, fmt.Errorf("the processor's microcode: %w", err)
	}
	t.Microcode = microcode(string(info))
	return t, nil
}

// microcode is the revision in the text of /proc/cpuinfo, "none" if the kernel
// shows none. Should processors of one host have several, all are named.
func microcode(cpuinfo string) string {
	var revisions []string
	for line := range strings.Lines(cpuinfo) {
		if key, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(key) == "microcode" {
			revisions = append(revisions, strings.TrimSpace(value))
		}
	}
	if len(revisions) == 0 {
		return "none"
	}
	slices.Sort(revisions)
	return strings.Join(slices.Compact(revisions), "+")
}

// programFingerprint tells programs apart: the first 12 hexadecimal digits of
// its file's SHA-256.
func programFingerprint(program io.ReaderAt) (string, error) {
	h := sha256.New()
	if _, err := io.Copy(h, io.NewSectionReader(program, 0, math.MaxInt64)); err != nil {
		return "", err
	}
	return hex.EncodeToString(h.Sum(nil)[:6]), nil
}

// mismatch says in one line why host own can't protect the VM that runs on host
// peer, and what to do; "" if it can. What explains most comes first. Microcode may
// differ, as it does while the firmware of one host after the other is updated, unless it shows guests other features.
func mismatch(ownName string, own wire.Traits, peerName string, peer wire.Traits) string {
	const update = "update both hosts to one release"
	if machine.Runs(peer.Machine) {
		own.Machine = peer.Machine
	}
	if own.Leaves == peer.Leaves {
		own.Microcode = peer.Microcode
	}
	if own == peer {
		return ""
	}
	differ := func(what, own, peer, advice string) string {
		return fmt.Sprintf("host %s can't protect the VM: its %s is %s, host %s's is %s; %s", ownName, what, plain(own), peerName, plain(peer), advice)
	}
	switch {
	case own.Log != peer.Log:
		return differ("log format", fmt.Sprint("version ", own.Log), fmt.Sprint(peer.Log), update)
	case own.Machine != peer.Machine:
		return differ("kind of virtual machine", fmt.Sprint("version ", own.Machine), fmt.Sprint(peer.Machine), update)
	case own.Counts != peer.Counts:
		return differ("kernel's set of counters", own.Counts, peer.Counts, update)
	case own.CPU != peer.CPU:
		return differ("CPU", own.CPU, peer.CPU, "lockstep needs two of the same model, checkpoints don't")
	case own.Microcode != peer.Microcode:
		return differ("CPU's microcode", own.Microcode, peer.Microcode, "give both the same firmware")
	}
	return differ("CPU's set of features", own.Leaves, peer.Leaves, "give both the same firmware and settings")
}

// maxTrait is how much of a trait a line for people shows, in bytes.
const maxTrait = 96

// plain makes a short text for people of what a host says of itself.
func plain(s string) string {
	s = strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, s[:min(len(s), maxTrait)])
	if s == "" {
		return "unknown"
	}
	return s
}
