package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
)

func importDisk(ctx context.Context, e env) error {
	vm, disk, path := e.args[0], e.args[1], e.args[2]
	if e.on("as-is") {
		return importAsIs(ctx, e, vm, disk, path)
	}
	room := diskRoom(ctx, e, vm, disk)
	spool := room.spool(ctx, e)
	var image *formats.Image
	var err error
	if path == "-" {
		path = fromInput
		image, err = formats.Read(e.in, path, spool)
	} else {
		image, err = formats.Open(path, spool)
	}
	if err != nil {
		return err
	}
	defer image.Close()
	if image.Size < 0 { // so a compressed file that is damaged or too large changes nothing
		if err := room.measure(ctx, e, image.Measure); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return e.importer(vm, path).Put(ctx, disk, image, image.Size)
}

// importAsIs sends a file without a look at what it is.
func importAsIs(ctx context.Context, e env, vm, disk, path string) error {
	if path == "-" {
		return e.importer(vm, fromInput).Send(ctx, disk, e.in, -1)
	}
	image, err := formats.OpenAsIs(path)
	if err != nil {
		return err
	}
	defer image.Close()
	return e.importer(vm, path).Send(ctx, disk, image.Reader(), image.Size)
}

func (e env) importHost() vmimport.Host {
	c := e.client
	return vmimport.Host{
		Create: c.CreateText, Redefine: c.Redefine, Disks: c.Disks, GrowDisk: c.GrowDisk, CheckImage: c.CheckImage,
		Import: c.ImportWithSectors, ImportRest: c.ImportRest, Sums: c.Sums, Timeout: e.timeout,
	}
}

// importer fills disks of a VM from the file at path, and reports on the terminal.
func (e env) importer(vm, path string) vmimport.Import {
	im := vmimport.Import{Host: e.importHost(), Note: e.note, Warn: e.warnOf}
	im.Name, im.Path, im.SectorBytes = vm, path, e.sectorBytes()
	im.Watch = func(disk, doing string) (func(done, total int64), func()) {
		p := e.watch(fmt.Sprintf("disk %s of VM %s", disk, vm))
		p.say(doing)
		sent := func() {}
		if doing == "" {
			sent = p.follow(func(ctx context.Context) (api.Disk, error) { return im.Host.Disk(ctx, vm, disk) })
		}
		return func(done, total int64) {
			p.count(done, total)
			if done == total {
				sent()
			}
		}, p.end
	}
	im.Filled = func(d api.Disk, n int64) {
		if n < 0 {
			fmt.Fprintf(e.out, "disk %s of VM %s holds the image already\n", d.Name, vm)
			return
		}
		if d.Note != "" {
			e.note("%s", d.Note)
		}
		fmt.Fprintf(e.out, "disk %s of VM %s holds the image, %d bytes\n", api.OneLine(d.Name), vm, n)
		if d.SectorBytes > 512 {
			e.note("disk %s has sectors of %d bytes", d.Name, d.SectorBytes)
		}
		for _, f := range d.Findings {
			fmt.Fprintln(e.notes, findingLine(f))
		}
	}
	return im
}

// sectorFlag is the value of --sector-size.
type sectorFlag int

func addSectorFlag(f *pflag.FlagSet) {
	f.Var(new(sectorFlag), "sector-size", "the sectors have this many `BYTES`, 512 or 4096, for an image that doesn't tell")
}

func (s *sectorFlag) Type() string   { return "int" }
func (s *sectorFlag) String() string { return strconv.Itoa(int(*s)) }

func (s *sectorFlag) Set(text string) error {
	n, ok := map[string]sectorFlag{"512": 512, "4096": 4096, "4k": 4096}[strings.ToLower(strings.TrimSpace(text))]
	if *s = n; !ok {
		return errors.New("expected 512 or 4096")
	}
	return nil
}

// sectorBytes is what --sector-size says, or 0.
func (e env) sectorBytes() int {
	n, _ := e.flags.GetInt("sector-size") // 0 for a command without it
	return n
}

// spool copies what comes by a pipe into a file, and shows how far that is. When ctx ends, the copying goes on: the program is about to end then, too.
func (e env) spool(ctx context.Context, why string, to io.Writer, from io.Reader) error {
	fmt.Fprintln(e.notes, why)
	p := e.watch("the image, into a temporary file")
	defer p.end()
	done := make(chan error, 1)
	go func() {
		_, err := io.Copy(to, &counter{Reader: from, size: -1, progress: p})
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
