package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
)

// The values of boot.
const firmware, bios = "firmware", "bios"

// dryRun prints the VM that an import would make. It fails if that wouldn't boot.
func dryRun(e env, found api.ImportFound) error {
	if err := checkPlan(found.Plan); err != nil {
		return err
	}
	if err := table(e.out, func(w io.Writer) { printForecast(w, found) }); err != nil {
		return err
	}
	if len(vmimport.Obstacles(found.Findings)) > 0 {
		return fmt.Errorf("VM %s wouldn't boot as it is; nothing was imported", api.OneLine(fmt.Sprint(found.Plan["name"])))
	}
	return nil
}

// findingLine has a finding with its whole cure, which may together be longer than a note.
func findingLine(f api.DiskFinding) string { return api.OneLine(f.Text) + ". " + api.OneLine(f.Cure) }

// warnOf reports what keeps a guest from booting.
func (e env) warnOf(obstacles []api.DiskFinding) {
	for _, f := range obstacles {
		fmt.Fprintln(e.notes, "won't boot:", findingLine(f))
	}
}

// confirmImport asks a person whether to copy a guest that won't boot. A script goes on.
func (e env) confirmImport(ctx context.Context, findings []api.DiskFinding) error {
	obstacles := vmimport.Obstacles(findings)
	e.warnOf(obstacles)
	if len(obstacles) == 0 || !e.interactive() {
		return nil
	}
	return e.ask(ctx, "The guest won't boot as it is. Import it anyway?")
}

func printForecast(w io.Writer, found api.ImportFound) {
	row := func(name string, values ...string) {
		for _, v := range values {
			if v != "" {
				fmt.Fprintf(w, "%s\t%s\n", name, api.OneLine(v))
			}
		}
	}
	field := func(name string) string { return fmt.Sprint(cmp.Or(found.Plan[name], any(""))) }
	var plan struct {
		MemoryMiB uint64 `json:"memory_mib"`
		Disks     []vmimport.Disk
	}
	b, _ := json.Marshal(found.Plan) // it came from JSON
	_ = json.Unmarshal(b, &plan)     // memory that the user has given is text
	memory := field("memory_mib")
	if plan.MemoryMiB > 0 {
		memory = sizeText(plan.MemoryMiB << 20)
	}
	row("name", field("name"))
	row("memory", memory)
	row("processors", cmp.Or(field("cpus"), "1"))
	row("old firmware", cmp.Or(found.OldFirmware, "unknown"))
	row("boot", strings.TrimSuffix(field("boot")+", as "+found.BootWhy, ", as "))
	row("protection", field("protection"))
	row("disk bus", field("disk_bus"))
	row("clock", field("rtc"))
	for _, mac := range vmimport.MACs(found.Plan) {
		row("network card", cmp.Or(mac, "a new MAC address"))
	}
	for i, d := range plan.Disks[:min(len(plan.Disks), len(found.Disks))] {
		was := found.Disks[i]
		from := ", from " + was.File
		switch {
		case was.Empty:
			from = ", empty"
		case len(plan.Disks) == 1:
			from = ""
		}
		if was.SectorBytes > 512 {
			from += fmt.Sprintf(", with sectors of %d bytes", was.SectorBytes)
		}
		row("disk "+api.OneLine(d.Name), sizeText(d.SizeBytes)+from)
	}
	row("left out", found.LeftOut...)
	row("note", slices.DeleteFunc(found.Notes, func(note string) bool { return note == vmimport.BootNote(found) })...)
	for _, f := range found.Findings {
		if !vmimport.IsObstacle(f) {
			fmt.Fprintf(w, "note\t%s\n", findingLine(f))
		}
	}
	row("starts", found.Starts)
	for _, f := range vmimport.Obstacles(found.Findings) {
		fmt.Fprintf(w, "won't boot\t%s\n", findingLine(f))
	}
}
