package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
)

// importVM makes a VM of an export or a disk image, or goes on with such an import.
func importVM(ctx context.Context, e env) error {
	w, err := parseWishes(e.args[2:])
	if err != nil {
		return err
	}
	m, path, err := openMachine(ctx, e, e.args[1])
	if err != nil {
		return err
	}
	defer m.Close()
	p, err := makePlan(m.Machine, path, w)
	if err != nil {
		return err
	}
	disks, err := disksOf(ctx, e, p.name)
	if err != nil {
		return err
	}
	if len(disks) == 0 {
		err = definePlanned(ctx, e, p)
	} else if !p.brokeOff(disks) {
		err = fmt.Errorf("there is a VM %s already: give another NAME behind the file, or remove it by duet delete %[1]s", p.name)
	}
	if err != nil {
		return err
	}
	if err := fillPlanned(ctx, e, p, m, path, disks); err != nil {
		return fmt.Errorf("%w; VM %s isn't complete: the same command goes on with it, and duet delete %[2]s removes it", err, p.name)
	}
	_, err = fmt.Fprintf(e.out, "VM %s is imported; duet start %[1]s starts it\n", p.name)
	return err
}

// fromInput is what errors call standard input.
const fromInput = "standard input"

// openMachine opens what the command line names. path is its name for people, without a URL's password.
func openMachine(ctx context.Context, e env, what string) (m *formats.Machine, path string, err error) {
	spool := func(why string, to io.Writer, from io.Reader) error { return e.spool(ctx, why, to, from) }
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
	fetch := func(name string) (io.ReadCloser, error) { return startDownload(ctx, besideAddress(u, name), e.timeout) }
	m, err = formats.ReadMachine(in, shownAddress(u), in.size, fetch, spool)
	return m, shownAddress(u), err
}

// definePlanned defines the VM, with disks that keep it from starting until their images are there.
func definePlanned(ctx context.Context, e env, p plan) error {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	v, err := e.client.Create(ctx, p.definition(true))
	refused := &api.Error{}
	if errors.As(err, &refused) && refused.Status == http.StatusBadRequest && refused.Reason != api.ReasonNoMemory { // a host of an older release knows no such disks
		v, err = e.client.Create(ctx, p.definition(false))
	}
	if errors.As(err, &refused) {
		cure := map[api.Reason]string{
			api.ReasonNoMemory: "; give it less, by memory=SIZE behind the file",
			api.ReasonExists:   "; with mac= behind the file it gets a new MAC address",
		}[refused.Reason]
		return &api.Error{Status: refused.Status, Reason: refused.Reason, Line: place.ReplaceAllString(refused.Line, "") + cure}
	}
	if err != nil {
		return err
	}
	for _, note := range p.notes {
		fmt.Fprintln(e.notes, api.OneLine(note))
	}
	var disks []string
	for _, d := range p.disks {
		disks = append(disks, fmt.Sprintf("%s (%s)", d.Name, sizeText(d.SizeBytes)))
	}
	_, err = fmt.Fprintf(e.out, "VM %s is defined: %s of memory, MAC address %s, %s %s\n", p.name, sizeText(uint64(v.MemoryMiB)<<20), api.OneLine(v.MAC),
		map[bool]string{false: "disk", true: "disks"}[len(disks) > 1], listed(disks))
	return err
}

// fillPlanned imports the disks. before is how they were when the command began: one that was ready is never written to.
func fillPlanned(ctx context.Context, e env, p plan, m *formats.Machine, path string, before []api.Disk) error {
	for {
		i, image, err := m.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		name := p.disks[i].Name
		if k := slices.IndexFunc(before, func(d api.Disk) bool { return d.Name == name && d.State == "ready" }); k >= 0 {
			err = holdsImage(ctx, e, before[k], path, image)
		} else {
			err = putImage(ctx, e, p.name, name, path, image)
		}
		if err != nil {
			return err
		}
	}
}

// holdsImage checks that a disk which an earlier import has filled is one of this VM: else two VMs' disks would be mixed.
func holdsImage(ctx context.Context, e env, d api.Disk, path string, image *formats.Image) error {
	p := e.watch(fmt.Sprintf("disk %s of VM %s", d.Name, d.VM))
	c, err := compare(ctx, e, d, &counter{Reader: image.Reader(), size: image.Size, progress: p})
	p.end()
	if err != nil {
		return err
	}
	if !c.whole {
		return fmt.Errorf("disk %s of VM %s isn't known to hold the disk of %s, and stays as it is", d.Name, d.VM, path)
	}
	_, err = fmt.Fprintf(e.out, "disk %s of VM %s holds the image already\n", d.Name, d.VM)
	return err
}
