package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// importVM makes a VM of an export or a disk image, or goes on with such an import.
func importVM(ctx context.Context, e env) error {
	if onESXi(e.args[0]) {
		return importESXi(ctx, e)
	}
	for _, flag := range []string{"esxi-user", "esxi-fingerprint", "no-wait"} {
		if e.flags.Changed(flag) {
			return e.misuse("--%s is for a VM on ESXi, such as https://esxi.example/folder/db/db.vmx?dsName=datastore1", flag)
		}
	}
	return interruptible(ctx, func() error { return importMachine(ctx, e) })
}

// interruptible does what reads an image, and returns soon after ctx has ended.
func interruptible(ctx context.Context, do func() error) error {
	done := make(chan error, 1)
	go func() { done <- do() }()
	select {
	case err := <-done:
		if err == nil || ctx.Err() == nil {
			return err
		}
	case <-ctx.Done():
		select {
		case <-done:
		case <-time.After(time.Second): // nothing ends a wait for a silent pipe, but the program's end
		}
	}
	return errors.New("interrupted; the same command resumes")
}

func importMachine(ctx context.Context, e env) error {
	w, err := e.importWishes()
	if err != nil {
		return err
	}
	room := volumeRoom(ctx, e)
	m, path, err := openMachine(ctx, e, e.args[0], room.spool(ctx, e))
	if err != nil {
		return err
	}
	defer m.Close()
	unsized := m.Disks[min(w.Size, 1):]       // size= is the first one's
	if e.on("dry-run") && len(unsized) == 0 { // no import will show whether it fits
		unsized, room = m.Disks, func() int64 { return int64(w.Size) }
	}
	if slices.ContainsFunc(unsized, func(d ovf.Disk) bool { return d.Size == 0 }) {
		if err := room.measure(ctx, e, m.Measure); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	h := api.Host{MaxCPUs: vmfield.MaxCPUs, MaxCPUsWhy: "no VM can have more", SATA: "ok"}
	if !e.on("dry-run") {
		if h, err = bounded(ctx, e.timeout, e.client.Host); err != nil {
			return err
		}
	}
	p, err := w.plan(m.Machine, h, path)
	if err != nil {
		return err
	}
	if e.on("dry-run") {
		found, err := p.Survey(m)
		if err != nil {
			return err
		}
		return dryRun(e, found)
	}
	return importPlanned(ctx, e, p, m)
}

func importPlanned(ctx context.Context, e env, p vmimport.Plan, m *formats.Machine) error {
	tellLeftOut(e, m)
	defer tellLeftOut(e, m) // an archive in a pipe may have more behind the disks
	p = p.Inspect(m, m.First())
	if err := e.confirmImport(ctx, p.Findings); err != nil {
		return err
	}
	im := e.importer(p.Name, p.Path)
	im.Plan = p
	v, before, err := im.Begin(ctx)
	if refused := (&api.Error{}); errors.As(err, &refused) {
		refused.Line += map[api.Reason]string{
			api.ReasonNoMemory: "; give it less, by memory=SIZE after the file",
			api.ReasonExists:   "; with mac= after the file it gets a new MAC address",
		}[refused.Reason]
	}
	if err != nil {
		return err
	}
	if len(before) == 0 {
		for _, note := range p.Notes {
			e.note("%s", note)
		}
		var disks []string
		for _, d := range p.Disks {
			disks = append(disks, fmt.Sprintf("%s (%s)", d.Name, sizeText(d.SizeBytes)))
		}
		fmt.Fprintf(e.out, "VM %s is defined: %s of memory, MAC address %s, %s %s\n", p.Name, sizeText(uint64(v.MemoryMiB)<<20), api.OneLine(v.MAC),
			map[bool]string{false: "disk", true: "disks"}[len(disks) > 1], listed(disks))
	}
	switch err := im.Fill(ctx, m, before); {
	case errors.Is(err, vmimport.ErrOtherVM):
		return err
	case err != nil:
		return fmt.Errorf("%w; VM %s isn't complete: fix the cause, and the same command resumes; duet vm delete %[2]s removes it", err, p.Name)
	}
	_, err = fmt.Fprintf(e.out, "VM %s is imported; duet vm start %[1]s starts it\n", p.Name)
	if len(vmimport.Obstacles(p.Findings)) > 0 {
		e.note("it won't boot until you have corrected what is reported above")
	}
	return err
}

func tellLeftOut(e env, m *formats.Machine) {
	for _, what := range m.LeftOut {
		e.note("left out: %s", what)
	}
	m.LeftOut = nil
}

// fromInput is what errors call standard input.
const fromInput = vmimport.Stdin

// openMachine opens what the command line names. path is its name for people, without a URL's password.
func openMachine(ctx context.Context, e env, what string, spool formats.Spool) (m *formats.Machine, path string, err error) {
	if what == "-" {
		m, err = formats.ReadMachine(e.in, fromInput, -1, nil, spool)
		return m, fromInput, err
	}
	u, err := webAddress(what)
	if err != nil {
		return nil, "", err
	}
	if u == nil {
		m, err = formats.OpenMachine(what, spool)
		return m, what, err
	}
	in, err := startDownload(ctx, u, e.timeout)
	if err != nil {
		return nil, "", err
	}
	fetch := func(name string) (io.ReadCloser, error) {
		return startDownload(ctx, besideAddress(in.found, name), e.timeout)
	}
	m, err = formats.ReadMachine(in, shownAddress(u), in.size, fetch, spool)
	return m, shownAddress(u), err
}
