package main

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
)

// table prints rows of columns; the cells of a row are separated by tabs.
func table(out io.Writer, print func(w io.Writer)) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	print(w)
	return w.Flush()
}

// cells prints a row of a table. A host's text can't break it.
func cells(w io.Writer, texts ...string) {
	for i, text := range texts {
		texts[i] = api.OneLine(text)
	}
	fmt.Fprintln(w, strings.Join(texts, "\t"))
}

// row prints a name and a value, unless it is empty.
func row(w io.Writer, name, format string, args ...any) {
	if value := api.OneLine(fmt.Sprintf(format, args...)); value != "" {
		fmt.Fprintf(w, "%s\t%s\n", name, value)
	}
}

func showHost(ctx context.Context, e env) error {
	h, err := e.client.Host(ctx)
	if err != nil {
		return err
	}
	if e.json {
		return e.print(h)
	}
	return table(e.out, func(w io.Writer) {
		row(w, "name", "%s", h.Name)
		row(w, "version", "%s", h.Version)
		row(w, "build", "%s", h.Build)
		row(w, "KVM", "%s", h.KVM)
		row(w, "volume", "%s", h.Volume)
		row(w, "peer", "%s", h.Peer)
		row(w, "session", "%s", h.Session)
		row(w, "link", "%s", detour(h.Path))
		row(w, "pairing code", "%s", shownCode(h))
		for _, o := range h.Heard {
			row(w, "heard", "host %s on %s", o.Name, o.NIC)
		}
		row(w, "key", "%s", h.Key)
		if key, err := hex.DecodeString(h.Key); err == nil && len(key) == ed25519.PublicKeySize {
			row(w, "fingerprint", "%s", api.Fingerprint(key))
		}
		row(w, "locator", "%s", because(h.Locator, h.LocatorWhy))
		row(w, "drained", "%s", map[bool]string{true: "yes"}[h.Drained])
		row(w, "trouble", "%s", h.Trouble)
	})
}

// because is what, with the reason for it.
func because(what, why string) string {
	if why == "" {
		return what
	}
	return what + " (" + why + ")"
}

func showVMs(ctx context.Context, e env) error {
	list, err := e.client.VMs(ctx)
	if err != nil {
		return err
	}
	if e.json {
		return e.print(list)
	}
	s, err := e.client.Status(ctx) // which knows what the other host says
	if err != nil {
		return err
	}
	both := map[string]api.VMStatus{}
	for _, v := range s.VMs {
		both[v.Name] = v
	}
	return table(e.out, func(w io.Writer) {
		header := "NAME\tSTATE\tCPUS\tPRIMARY\tSECONDARY\tADDRESS\tLAG\tERROR"
		if e.literal() {
			header = "NAME\tROLE\tRUNS HERE\tPROTECTED\tEPOCH\tLAG\tOUTPUT\tACCESSED BITS\tERROR"
		}
		fmt.Fprintln(w, header)
		for _, v := range list {
			now := both[v.Name]
			if !e.literal() {
				lag := "-"
				if now.CopyOn != "" {
					lag = fmt.Sprintf("%.1f ms", now.CopyLagMS)
				}
				cells(w, v.Name, label(now), fmt.Sprint(max(1, v.CPUs)), cmp.Or(now.RunsOn, "-"), cmp.Or(now.CopyOn, "-"), cmp.Or(now.Address, firstAddress(now.VM), "-"), lag, v.Error)
				continue
			}
			v.Protected = v.Protected || !v.Live && now.Is == api.IsProtected // this copy is the one that protects it
			cells(w, v.Name, v.Role, yes(v.Live), protection(v), fmt.Sprint(v.Epoch),
				fmt.Sprintf("%.1f ms", v.LagMS), v.Output, firstWord(v.Accessed), v.Error)
		}
	})
}

// firstWord is what a line begins with: steady of "steady: ...".
func firstWord(line string) string {
	return strings.TrimRight(strings.SplitN(line, " ", 2)[0], ":,")
}

func yes(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// detour says that what takes a path takes the second one.
func detour(path string) string {
	if path == api.PathManagement {
		return "the management network, as the direct one is down: see whether the cable is in at both ends"
	}
	return ""
}

// protection says whether a VM is protected, and whether a user wants it otherwise.
func protection(v api.VM) string {
	switch {
	case v.Unprotected && v.Protected:
		return "yes, until it knows"
	case v.Unprotected:
		return "no, as told"
	case v.Replicated:
		return "no, see duet volume"
	case v.Role == "secondary" && !v.CopyPending: // Protected is the primary's word
		return "by this host"
	case v.Protected && v.Path == api.PathManagement:
		return "yes, over the network"
	}
	return yes(v.Protected)
}

// liveView returns a VM as the host that runs it sees it, and that host's name. If the user has
// chosen a host, its view stays.
func (e env) liveView(ctx context.Context, v api.VM) (api.VM, string) {
	if e.target.pinned {
		return v, ""
	}
	s, there := e.runsOnPeer(ctx, v.Name)
	if there && e.peer != nil {
		ctx, cancel := context.WithTimeout(ctx, e.peerLimit())
		defer cancel()
		if live, err := e.peer.VM(ctx, v.Name); err == nil {
			return live, s.Host.Peer
		}
	}
	return v, s.Host.Name
}

func showVM(ctx context.Context, e env) error {
	v, err := e.client.VM(ctx, e.args[0])
	if err != nil {
		return err
	}
	v, host := e.liveView(ctx, v)
	if e.json {
		return e.print(v)
	}
	return table(e.out, func(w io.Writer) {
		row(w, "name", "%s", v.Name)
		if e.literal() {
			showRole(w, v, host, e.held(ctx, v.Name))
		} else {
			s, _ := e.client.Status(ctx) // without it, the rest is still worth printing
			showState(w, v, host, s)
		}
		row(w, "epoch", "%d", v.Epoch)
		row(w, "output", "%s", v.Output)
		showMachine(w, v)
		showHardware(w, v)
		showAgent(w, v)
		showStart(w, v)
		e.showNotes(ctx, w, v)
		row(w, "started with", "%s", v.Booted)
		row(w, "accessed bits", "%s", v.Accessed)
		if v.MemoryCycleSeconds > 0 {
			row(w, "memory compared", "each page every %v", time.Duration(v.MemoryCycleSeconds)*time.Second)
		}
		row(w, "error", "%s", v.Error)
		checkpoints, c := v.Protection == api.ProtectionCheckpoints, v.Counters
		if !checkpoints {
			row(w, "position", "%d exits", v.Position)
		}
		row(w, "guest time", "%s", time.Duration(v.ClockNS).Round(time.Millisecond))
		row(w, "lag", "%.1f ms", v.LagMS)
		row(w, "LSN", "%d, verified %d", v.LSN, v.Verified)
		if checkpoints {
			showCheckpoints(w, v)
		} else {
			showLockstep(w, v)
		}
		row(w, "disk", "%d reads, %d writes", c.DiskReads, c.DiskWrites)
		if n := c.LoggedReads; n > 0 {
			row(w, "reads in the log", "%d of %d bytes each, of them %d by reference of %d; %d of those asked for",
				n, c.ReadLogBytes/n, c.ReadRefs, c.RefLogBytes/max(1, c.ReadRefs), c.RefsAsked)
		}
		row(w, "network", "%d frames in, %d out", c.FramesIn, c.FramesOut)
		if v.Offloads {
			row(w, "offloads", "%d large frames in, %d out", c.LargeFramesIn, c.LargeFramesOut)
		}
		if c.FramesLost+c.FramesDropped > 0 {
			row(w, "frames dropped", "%d that the guest had no room for, %d that it may not send", c.FramesLost, c.FramesDropped)
		}
		row(w, "output delay", "%.2f ms, 99 %% below %.2f ms", c.DelayMedianMS, c.DelayP99MS)
		if y := c.Way; y.ExecutedMS > 0 && checkpoints {
			row(w, "a request's way", "%.2f ms until this replica has applied its checkpoint", y.ExecutedMS)
		} else if y.ExecutedMS > 0 {
			row(w, "a request's way", "%.2f ms until this copy has executed its log", y.ExecutedMS)
		} else if y.GuestMS > 0 {
			row(w, "a request's way", "guest %.2f ms, log %.2f, other host %.2f, volume %.2f, out %.2f", y.GuestMS, y.LogMS, y.AwayMS, y.VolumeMS, y.OutMS)
		}
		if v.EchoMS > 0 {
			row(w, "round trip", "%.2f ms of the link, %.2f ms from program to program", v.LinkMS, v.EchoMS)
		}
		if s := v.Seed; s != nil {
			row(w, "last transfer", "%d pages (%d were there), %d bytes, %d rounds, %.0f ms, pause %.1f ms", s.Pages, s.Known, s.Bytes, s.Rounds, s.TotalMS, s.PauseMS)
		}
		if f := v.Failover; f != nil {
			row(w, "last failover", "%s, %s: detected %.0f ms, won %.0f ms, live %.0f ms, %d disk requests reissued",
				stamp(f.At), f.Cause, f.DetectionMS, f.ClaimMS, f.LiveMS, f.Reissued)
		}
	})
}

// showAgent prints what the guest's agent reports.
func showAgent(w io.Writer, v api.VM) {
	row(w, "guest agent", "%s", v.GuestAgent)
	if v.GuestAddresses != nil {
		row(w, "guest addresses", "%s", strings.Join(*v.GuestAddresses, ", "))
	}
}

// firstAddress is the first address that the guest's agent reports, or "".
func firstAddress(v api.VM) string {
	if v.GuestAddresses == nil {
		return ""
	}
	return cmp.Or(*v.GuestAddresses...)
}

// showLockstep prints the figures of a VM that is replayed.
func showLockstep(w io.Writer, v api.VM) {
	c := v.Counters
	row(w, "exits", "%d (ticks %d, inputs %d)", c.Exits, c.Ticks, c.Inputs)
	row(w, "log", "%d bytes, of them %d of %d resyncs (%d each)", c.LogBytes, c.ResyncBytes, c.Resyncs, c.ResyncBytes/max(1, c.Resyncs))
	row(w, "locator", "%s", because(v.Locator, v.LocatorWhy))
	placed := float64(max(1, c.AtExit+c.AtTrap+c.AtPoint+c.AtResync)) / 100
	row(w, "inputs placed", "%.1f %% at exits, %.1f %% at traps, %.1f %% at points, %.1f %% by resync; counted: %s",
		float64(c.AtExit)/placed, float64(c.AtTrap)/placed, float64(c.AtPoint)/placed, float64(c.AtResync)/placed, cmp.Or(c.Traps, "nothing"))
	row(w, "throttled", "%d times", c.Throttled)
	row(w, "divergences", "%d", c.Divergences)
}

// showState prints the first rows of a VM for people.
func showState(w io.Writer, v api.VM, host string, s api.Status) {
	var now api.VMStatus
	if i := slices.IndexFunc(s.VMs, func(o api.VMStatus) bool { return o.Name == v.Name }); i >= 0 {
		now = s.VMs[i]
		row(w, "state", "%s", label(now))
		row(w, "details", "it %s", api.Sentence(now.Line, now.Since, time.Now()))
	}
	row(w, "fix", "%s", now.Fix)
	if end := now.LastEnd; end != nil {
		row(w, "last crash", "%s: %s", moment(&end.At, ""), eventtext.EndCause(*end))
		for _, line := range api.ConsoleLines(end.Console) {
			row(w, "", "> %s", line)
		}
	}
	row(w, "primary", "%s", now.RunsOn)
	row(w, "secondary", "%s", now.CopyOn)
	row(w, "last backup", "%s", moment(now.LastBackup, ""))
	row(w, "as seen by", "%s", host)
	if v.Here() != api.HereNothing || now.Name == "" { // else the role is that of an idle process
		row(w, "role there", "%s", v.Role)
	}
	row(w, "state transfer", "%s", transfer(v))
	row(w, "link", "%s", detour(v.Path))
}

// showRole prints them as the first releases did.
func showRole(w io.Writer, v api.VM, host, state string) {
	row(w, "as seen by", "%s", host)
	row(w, "role", "%s", v.Role)
	row(w, "runs here", "%s", yes(v.Live))
	row(w, "state", "%s", state)
	row(w, "protected", "%s", protection(v))
	row(w, "transfer", "%s", transfer(v))
	row(w, "link", "%s", detour(v.Path))
	row(w, "unprotected", "%s", map[bool]string{true: "by a user, until duet vm protect " + v.Name}[v.Unprotected])
}

// transfer says how far a state transfer from this host is; "" if there is none.
func transfer(v api.VM) string {
	switch {
	case v.CopyQueued:
		return "waits for its turn"
	case v.CopySecondsLeft > 0:
		return fmt.Sprintf("%.0f %%, about %v left", v.CopyPercent, time.Duration(v.CopySecondsLeft)*time.Second)
	case v.CopyPercent > 0:
		return fmt.Sprintf("%.0f %%", v.CopyPercent)
	}
	return ""
}

func stamp(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05.000") }
