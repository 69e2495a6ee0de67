package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
)

// create defines a VM by flags and fields, or without any from a file.
func create(ctx context.Context, e env) error {
	if len(e.args) == 1 && !e.flags.Changed("memory") && !e.flags.Changed("disk") && !e.flags.Changed("cd") {
		return createFromFile(ctx, e)
	}
	name, cd := strings.TrimSpace(e.args[0]), e.text("cd")
	def, err := definitionOf(e, name)
	if err != nil {
		return err
	}
	define := func() error {
		ctx, cancel := context.WithTimeout(ctx, e.timeout)
		defer cancel()
		v, err := e.client.Create(ctx, def)
		if err != nil {
			return vmimport.WithoutPlace(err)
		}
		return e.created(v)
	}
	if cd == "" {
		return define()
	}
	defined, inserting := false, e
	if e.json { // standard output has nothing else
		inserting.out = e.notes
	}
	err = interruptible(ctx, func() error {
		return insertCD(ctx, inserting, name, cd, func() error {
			err := define()
			defined = err == nil
			return err
		})
	})
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("interrupted; if VM %s is defined by now, duet vm cd puts its CD in", name)
	case err != nil && defined:
		return fmt.Errorf("VM %s is defined, but duet vm cd must still put its CD in: %w", name, err)
	}
	return err
}

func createFromFile(ctx context.Context, e env) error {
	text, err := readDefinition(e, e.args[0])
	if errors.Is(err, os.ErrNotExist) && vmimport.Name(e.args[0]) == e.args[0] {
		return fmt.Errorf("%w; without a file it is duet vm create %s --disk SIZE", err, e.args[0])
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	v, err := e.client.CreateText(ctx, text)
	if err != nil {
		return err
	}
	return e.created(v)
}

func (e env) created(v api.VM) error {
	if e.json {
		return e.print(v)
	}
	return e.say("VM %s is defined", v.Name)
}

// definitionOf makes a VM's definition from the command line.
func definitionOf(e env, name string) (object, error) {
	specs, _ := e.flags.GetStringArray("disk") // declared as such
	if len(specs) == 0 {
		return nil, e.misuse("--disk SIZE is missing")
	}
	var disks []vmimport.Disk
	for i, spec := range specs {
		disk, size, named := strings.Cut(spec, "=")
		if !named {
			disk, size = vmimport.DiskName(i), spec
		}
		n, err := parseSize(size)
		if err != nil {
			return nil, err
		}
		disks = append(disks, vmimport.Disk{Name: strings.TrimSpace(disk), SizeBytes: n})
	}
	c, err := parseChanges(e.args[1:])
	if err != nil {
		return nil, err
	}
	var planned object // as a host would return it
	text, _ := json.Marshal(object{"disks": disks})
	_ = json.Unmarshal(text, &planned)
	fields, err := c.patch(planned)
	if err != nil {
		return nil, err
	}
	switch {
	case fields["name"] != nil, c.fields["disks"] != nil, fields["memory_mib"] != nil && e.flags.Changed("memory"):
		return nil, e.misuse("name, disks or memory is given twice")
	case e.text("cd") != "" && fields["boot"] != nil && fields["boot"] != firmware && fields["boot"] != bios:
		return nil, e.misuse("--cd needs boot=firmware or boot=bios")
	case e.text("cd") != "" && fields["boot"] == nil:
		fields["boot"] = firmware
	}
	def := object{"name": name, "memory_mib": e.text("memory"), "disks": disks}
	maps.Copy(def, vmimport.WithoutNil(fields))
	return def, nil
}

func rename(ctx context.Context, e env) error {
	v, err := e.client.Rename(ctx, e.args[0], e.args[1])
	if err != nil {
		return err
	}
	return e.say("VM %s is called %s now", e.args[0], v.Name)
}
