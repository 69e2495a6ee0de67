package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
)

// importVM makes a VM of an export or a disk image, or goes on with such an import.
func importVM(ctx context.Context, e env) error {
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

// errOtherVM says that the VM of that name isn't one that this import has begun.
var errOtherVM = errors.New("give another NAME after the file")

func importMachine(ctx context.Context, e env) error {
	w, err := parseWishes(e.args[1:])
	if err != nil {
		return err
	}
	room := volumeRoom(ctx, e)
	m, path, err := openMachine(ctx, e, e.args[0], room.spool(ctx, e))
	if err != nil {
		return err
	}
	defer m.Close()
	unsized := m.Disks[min(w.size, 1):]       // size= is the first one's
	if e.on("dry-run") && len(unsized) == 0 { // no import will show whether it fits
		unsized, room = m.Disks, func() int64 { return int64(w.size) }
	}
	if slices.ContainsFunc(unsized, func(d ovf.Disk) bool { return d.Size == 0 }) {
		if err := room.measure(ctx, e, m.Measure); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	p, err := makePlan(m.Machine, path, w)
	if err != nil {
		return err
	}
	if _, chosen := p.wished["mac"]; e.on("fix") || e.on("mend") { // a twin must not get the old address back
		e.mends = func(f api.DiskFinding) bool { return !chosen || f.Mend["mac"] == "" }
	}
	if e.on("dry-run") {
		return dryRun(e, p, m, path)
	}
	tellLeftOut(e, m)
	defer tellLeftOut(e, m) // an archive in a pipe may have more behind the disks
	disks, err := restingDisksOf(ctx, e, p.name)
	if err != nil {
		return err
	}
	if len(disks) == 0 {
		err = definePlanned(ctx, e, p)
	} else if !p.brokeOff(disks) {
		err = fmt.Errorf("there is a VM %s already, which this import can't resume: %w", p.name, errOtherVM)
	}
	if err != nil {
		return err
	}
	switch err := fillPlanned(ctx, e, p, m, path, disks); {
	case errors.Is(err, errOtherVM):
		return err
	case err != nil:
		return fmt.Errorf("%w; VM %s isn't complete: fix the cause, and the same command resumes; duet vm delete %[2]s removes it", err, p.name)
	}
	_, err = fmt.Fprintf(e.out, "VM %s is imported; duet vm start %[1]s starts it\n", p.name)
	return err
}

func tellLeftOut(e env, m *formats.Machine) {
	for _, what := range m.LeftOut {
		e.note("left out: %s", what)
	}
	m.LeftOut = nil
}

// restingDisksOf are a VM's disks once no import goes onto them. The host still writes for a moment what it has got of one that broke off.
func restingDisksOf(ctx context.Context, e env, vm string) ([]api.Disk, error) {
	disks, err := disksOf(ctx, e, vm)
	i := slices.IndexFunc(disks, func(d api.Disk) bool { return d.Doing == "importing" })
	if err != nil || i < 0 {
		return disks, err
	}
	_, _ = settle(ctx, e, disks[i]) // that it broke off is no error here
	return disksOf(ctx, e, vm)
}

// fromInput is what errors call standard input.
const fromInput = "standard input"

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

// definePlanned defines the VM, with disks that keep it from starting until their images are there.
func definePlanned(ctx context.Context, e env, p plan) error {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	if p.cpus > 1 {
		h, err := e.client.Host(ctx)
		if err != nil {
			return err
		}
		p.giveCPUs(h)
	}
	v, err := e.client.Create(ctx, p.definition(true))
	var dropped error // why the VM goes without the further cards that it had; those that the user has asked for it never does
	inherited := p.fields["more_nics"] != nil && p.wished["more_nics"] == nil
	if inherited && mayBeOld(err) {
		p.fields, dropped = maps.Clone(p.fields), err
		delete(p.fields, "more_nics")
		v, err = e.client.Create(ctx, p.definition(true))
	}
	refused := &api.Error{}
	if errors.As(err, &refused) && refused.Status == http.StatusBadRequest && refused.Reason != api.ReasonNoMemory { // a host of an older release knows no such disks
		v, err = e.client.Create(ctx, p.definition(false))
	}
	if errors.As(err, &refused) {
		cure := map[api.Reason]string{
			api.ReasonNoMemory: "; give it less, by memory=SIZE after the file",
			api.ReasonExists:   "; with mac= after the file it gets a new MAC address",
		}[refused.Reason]
		return &api.Error{Status: refused.Status, Reason: refused.Reason, Line: place.ReplaceAllString(refused.Line, "") + cure}
	}
	if err != nil {
		return err
	}
	switch old := tooOld(dropped, v); {
	case old != "":
		p.notes = append(p.notes, fmt.Sprintf("the VM has only its first network card, as the release of %s knows no more. After an update: duet vm set %s nic2=mac=ADDRESS", old, p.name))
	case dropped != nil:
		p.notes = append(p.notes, "the VM has only its first network card, as the host refuses the others: "+place.ReplaceAllString(dropped.Error(), ""))
	case inherited:
		p.notes = append(p.notes, fmt.Sprintf("all its network cards are on the hosts' network; duet vm set %s nic2=vlan=NUMBER puts the second one into a VLAN", p.name))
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

// fillPlanned imports the disks. before is how they were when the command began. One that was ready is never written to, and nothing is written
// until each of those is known to hold its image: else two VMs' disks would be mixed. An import that broke off has filled its first disks.
func fillPlanned(ctx context.Context, e env, p plan, m *formats.Machine, path string, before []api.Disk) error {
	unchecked := map[int]api.Disk{}
	for i, d := range before {
		if d.State == "ready" && !p.disks[i].empty {
			unchecked[i] = d
		}
	}
	if len(p.disks) > 0 && p.disks[0].empty && len(before) == 0 {
		if err := chooseBoot(ctx, e, p, m, nil); err != nil {
			return err
		}
	}
	redefine := sync.OnceValue(func() error { return wishAgain(ctx, e, p, before) })
	for {
		i, image, err := m.Next()
		if errors.Is(err, io.EOF) {
			return redefine()
		}
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		switch d, ready := unchecked[i]; {
		case ready:
			delete(unchecked, i)
			err = holdsImage(ctx, e, d, path, image)
		case len(unchecked) > 0:
			err = fmt.Errorf("there is a VM %s already, with a disk that this import hasn't filled: %w", p.name, errOtherVM)
		case redefine() != nil:
			err = redefine()
		default:
			if i == 0 {
				err = chooseBoot(ctx, e, p, m, image)
			}
			if err == nil {
				err = fitDisk(ctx, e, p.name, p.disks[i], m.Disks[i].Size)
			}
			if err == nil {
				err = putImage(ctx, e, p.name, p.disks[i].Name, path, image)
			}
		}
		if err != nil {
			return err
		}
	}
}

// wishAgain gives a VM whose import goes on the fields of the command line, which may be others than at the first try. before are its disks.
func wishAgain(ctx context.Context, e env, p plan, before []api.Disk) error {
	wished := maps.Clone(p.wished)
	if len(before) > 0 && before[0].State == "ready" && e.mends != nil && wished["cmdline"] != nil {
		delete(wished, "cmdline")
		fmt.Fprintf(e.notes, "VM %s keeps the cmdline of the first try, which may have fixed it; duet vm set %[1]s shows it\n", p.name)
	}
	if len(before) == 0 || len(wished) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	patch, _ := json.Marshal(wished) // they came from JSON
	if _, err := e.client.Redefine(ctx, p.name, patch); err != nil {
		return errors.New(place.ReplaceAllString(err.Error(), "")) // the user has written no JSON
	}
	return nil
}

// holdsImage checks that a disk holds an image.
func holdsImage(ctx context.Context, e env, d api.Disk, path string, image *formats.Image) error {
	p := e.watch(fmt.Sprintf("disk %s of VM %s", d.Name, d.VM))
	c, err := compare(ctx, e, d, &counter{Reader: image.Reader(), size: image.Size, progress: p})
	p.end()
	if err != nil {
		return err
	}
	if !c.whole {
		return fmt.Errorf("there is a VM %s already, whose disk %s isn't that of %s: %w", d.VM, d.Name, path, errOtherVM)
	}
	_, err = fmt.Fprintf(e.out, "disk %s of VM %s holds the image already\n", d.Name, d.VM)
	return err
}
