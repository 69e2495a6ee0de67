package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// These commands replace, grow and repair a mirror's disks.

func replaceDisk(ctx context.Context, e env) error {
	d, err := e.findDisk(ctx, e.args[0], e.args[1])
	if err != nil {
		return err
	}
	s, _ := bounded(ctx, e.timeout, e.client.Status) // the request itself reports a host's fault
	if old, _ := diskOf(s.Mirror, d.Host); old.Replacement == d.Device && old.Fault == "" && old.State == api.DiskPaired {
		return e.tellMirror(*s.Mirror, nil, fmt.Sprintf("%s is being copied to %s already; duet volume shows the progress", old.Device, d.Device))
	}
	stake := givenUp(s.Mirror, d)
	if stake != "" && d.Holds == "" && e.interactive() { // a script has never needed --yes for a blank disk
		err = e.ask(ctx, stake+". Continue?")
	}
	if err != nil {
		return err
	}
	choice, err := e.takeDisk(ctx, d, strings.TrimSuffix(". "+stake, ". "))
	if err != nil {
		return err
	}
	m, err := bounded(ctx, e.timeout, func(ctx context.Context) (api.Mirror, error) { return e.client.ReplaceMirrorDisk(ctx, choice) })
	done := fmt.Sprintf("host %s uses %s now; duet volume shows the resync", d.Host, d.Device)
	if old, _ := diskOf(&m, d.Host); old.Replacement != "" {
		done += fmt.Sprintf("; leave %s in until that has ended", old.Device)
	}
	return e.tellMirror(m, err, done)
}

// diskOf returns a host's disk of a mirror, which may be nil, and the other one.
func diskOf(m *api.Mirror, host string) (own, other api.MirrorDisk) {
	if m == nil {
		return own, other
	}
	for _, d := range m.Disks {
		if strings.EqualFold(d.Host, host) {
			own = d
		} else {
			other = d
		}
	}
	return own, other
}

func mismatches(m *api.Mirror) []api.MirrorRange {
	if m == nil || m.LastScrub == nil {
		return nil
	}
	return m.LastScrub.Mismatches
}

// givenUp describes the data that a host loses with its disk, if the other disk lacks it.
// A working disk is copied to its replacement, which loses nothing.
func givenUp(m *api.Mirror, replacement api.LocalDisk) string {
	own, other := diskOf(m, replacement.Host)
	works := own.State == api.DiskPaired && other.State == api.DiskPaired && own.Fault == ""
	switch {
	case m != nil && m.State == api.MirrorConflict:
		return fmt.Sprintf("The disks are in conflict. This gives up the data of host %s (last write: %s), and keeps that of host %s (last write: %s)",
			own.Host, writeTime(own.LastWrite), other.Host, writeTime(other.LastWrite))
	case works && (own.Device != replacement.Device || own.Replacement+own.ReplacementFault != ""):
	case len(mismatches(m)) > 0 && m.LastScrub.Kept == "":
		return fmt.Sprintf("The disks differ in %s. This keeps the copy of host %s", rangesText(mismatches(m)), other.Host)
	}
	return ""
}

func growMirror(ctx context.Context, e env) error {
	size, err := e.size()
	if err != nil {
		return err
	}
	m, err := e.client.GrowMirror(ctx, size)
	return e.tellMirror(m, err, "the volume grows once its new space is zeroed; duet volume shows the progress and the size")
}

func keepCopy(ctx context.Context, e env) error {
	s, err := bounded(ctx, e.timeout, e.client.Status)
	if err != nil {
		return err
	}
	kept, other := diskOf(s.Mirror, e.args[0])
	if differing := mismatches(s.Mirror); kept.Host != "" && len(differing) > 0 { // else the host refuses
		what := fmt.Sprintf("The disks differ in %s. The copy of host %s is lost", rangesText(differing), other.Host)
		if kept.State == api.DiskBehind {
			what = fmt.Sprintf("The disk of host %s is behind, so it may lack the latest writes in these ranges. %s", kept.Host, what)
		}
		if err := e.mayErase(ctx, what); err != nil {
			return err
		}
	}
	m, err := bounded(ctx, e.timeout, func(ctx context.Context) (api.Mirror, error) { return e.client.KeepCopy(ctx, e.args[0]) })
	done := fmt.Sprintf("the copy of host %s is kept, and is written to the disk of host %s", kept.Host, other.Host)
	if kept.State == api.DiskBehind {
		done += "; it was behind, so check the guest's files for lost writes"
	}
	return e.tellMirror(m, err, done)
}

func scrubMirror(ctx context.Context, e env) error {
	zero, older := e.on("zero-unreadable"), e.on("use-older-copy")
	switch {
	case zero && older:
		return e.misuse("give only one of --use-older-copy and --zero-unreadable")
	case !zero && !older:
		m, err := bounded(ctx, e.timeout, e.client.ScrubMirror)
		return e.tellMirror(m, err, "the scrub has started; duet volume shows its progress and result")
	}
	s, err := bounded(ctx, e.timeout, e.client.Status)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(s.Components, func(c api.Component) bool { return c.Reason == api.ReasonMirrorUnreadable && c.Name == "" })
	if i < 0 || s.Mirror == nil {
		return errors.New("no unreadable sectors hold up a resync")
	}
	copies := slices.DeleteFunc(slices.Clone(s.Mirror.Unreadable), func(r api.MirrorRange) bool { return r.OlderCopy == "" })
	if older {
		return e.useOlderCopy(ctx, s.Mirror.Leader, copies)
	}
	what := s.Components[i].Text + ". That data is lost"
	if len(copies) > 0 {
		what += ", although --use-older-copy could save an older state of it"
	}
	if err := e.mayErase(ctx, what); err != nil {
		return err
	}
	m, err := bounded(ctx, e.timeout, func(ctx context.Context) (api.Mirror, error) { return e.client.ZeroUnreadable(ctx, s.Mirror.Leader) })
	return e.tellMirror(m, err, "the sectors are zeroed; check the guest's files, and restore those that are damaged")
}

func (e env) useOlderCopy(ctx context.Context, leader string, copies []api.MirrorRange) error {
	if len(copies) == 0 {
		return errors.New("no other disk has a copy of the unreadable sectors: --zero-unreadable gives them up")
	}
	what := fmt.Sprintf("Host %s has a copy of %s, which may lack the latest writes", copies[0].OlderCopy, rangesText(copies))
	if err := e.consent(ctx, what, "Use it?", "uses it"); err != nil {
		return err
	}
	m, err := bounded(ctx, e.timeout, func(ctx context.Context) (api.Mirror, error) { return e.client.UseOlderCopy(ctx, leader) })
	return e.tellMirror(m, err, "the sectors have their older copy; check the guest's files, and restore those that are damaged")
}

// openExport opens a disk, or the copy of it that --copy names.
func (e env) openExport(ctx context.Context, vm, disk string) (io.ReadCloser, int64, error) {
	if !e.flags.Changed("copy") {
		return e.client.ExportDisk(ctx, vm, disk)
	}
	host := strings.TrimSpace(e.text("copy"))
	if host == "" {
		return nil, 0, e.misuse("--copy needs the name of a host")
	}
	image, size, err := e.client.ExportCopy(ctx, vm, disk, host)
	if err != nil {
		return nil, 0, err
	}
	s, _ := bounded(ctx, hostLimit, e.client.Status) // only the warnings depend on it
	runs := slices.ContainsFunc(s.VMs, func(v api.VMStatus) bool { return v.Name == vm && v.RunsOn != "" })
	switch own, _ := diskOf(s.Mirror, host); {
	case own.Partial:
		e.note("the resync to host %s is unfinished, so its copy mixes old and new data", own.Host)
	case runs && s.Mirror != nil && (s.Mirror.Leader == own.Host || own.State == api.DiskPaired):
		e.note("VM %s runs, so what it writes during the export is only partly in the image", vm)
	}
	return image, size, nil
}
