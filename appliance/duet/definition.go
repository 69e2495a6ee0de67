package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/settings"
	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// maxDefinition is the size of the largest definition, in bytes; the host takes no larger one.
const maxDefinition = 1 << 20

// readDefinition reads a file that somebody wrote, or standard input ("-"), and says where it isn't JSON. Its fields are for the
// host, which may know more of them.
func readDefinition(e env, path string) ([]byte, error) {
	in, name := e.in, "standard input"
	if path != "-" {
		name = path
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	text, err := io.ReadAll(io.LimitReader(in, maxDefinition+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxDefinition {
		return nil, fmt.Errorf("%s is larger than %d bytes, so it is no VM's definition", name, maxDefinition)
	}
	if text, err = settings.Clean(text); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return text, nil
}

// set changes a VM's definition, or prints it.
func set(ctx context.Context, e env) error {
	name, patch := e.args[0], []byte(nil)
	file, assignments := e.text("file"), e.args[1:]
	c, err := parseChanges(assignments)
	switch {
	case file != "" && len(assignments) > 0:
		return fmt.Errorf("%w: give --file or FIELD=VALUE, not both", errUsage)
	case file != "":
		patch, err = readDefinition(e, file)
	}
	if err != nil {
		return err
	}
	read, change := e.client.Definition, e.client.Redefine
	if e.on(nextStart) {
		read, change = e.client.NextDefinition, e.client.Stage
	}
	before, err := read(ctx, name)
	switch {
	case err != nil:
		return e.withoutPending(ctx, err)
	case file == "" && len(assignments) == 0:
		return e.print(before)
	case file == "":
		if patch, err = c.patchOf(name, before); err != nil {
			return err
		}
	}
	// Scripts for 0.3.0 expect "is changed" whenever the command succeeds.
	compares := (terminal(e.out) || e.on(nextStart)) && !e.decidesRouter(ctx, patch)
	def, err := change(ctx, name, patch)
	switch {
	case err != nil && file == "":
		return vmimport.WithoutPlace(err)
	case err != nil:
		return err
	case compares && bytes.Equal(before, def):
		_, err = fmt.Fprintf(e.out, "VM %s is unchanged: it has these values already\n", name)
	case e.on(nextStart):
		_, err = fmt.Fprintf(e.out, "VM %s is changed%s\n", name, protectedBy(patch, def))
	default:
		_, err = fmt.Fprintf(e.out, "VM %s is changed%s%s\n", name, countsFrom(patch, before, def), protectedBy(patch, def))
	}
	e.noteChanges(ctx)
	return err
}

// decidesRouter reports whether a patch sets an undecided router, which a definition doesn't show.
func (e env) decidesRouter(ctx context.Context, patch []byte) bool {
	var fields struct{ Router json.RawMessage }
	if json.Unmarshal(patch, &fields) != nil || fields.Router == nil {
		return false
	}
	v, err := e.client.VM(ctx, e.args[0])
	return err != nil || v.RouterUndecided
}

// protectedBy names the method of protection if a patch may have changed it.
func protectedBy(patch, definition []byte) string {
	var changed struct{ CPUs, Protection json.RawMessage }
	var now struct {
		CPUs       int
		Protection string
	}
	if json.Unmarshal(patch, &changed) != nil || changed.CPUs == nil && changed.Protection == nil || json.Unmarshal(definition, &now) != nil {
		return ""
	}
	if now.CPUs > 1 || now.Protection == api.ProtectionCheckpoints {
		return "; it is protected by checkpoints then"
	}
	return "; it is protected by lockstep then"
}

func moreNICs(definition []byte) []api.NIC {
	var def struct {
		More []api.NIC `json:"more_nics"`
	}
	_ = json.Unmarshal(definition, &def) // It comes from the host.
	return def.More
}

// sameCard reports whether two cards differ at most in their cables.
func sameCard(a, b api.NIC) bool {
	a.Disconnected = b.Disconnected
	return a == b
}

// countsFrom says when a patch takes effect, unless running VMs follow all of it at once.
func countsFrom(patch, before, after []byte) string {
	var fields map[string]any
	_ = json.Unmarshal(patch, &fields) // the host has taken it
	if was, is := moreNICs(before), moreNICs(after); !slices.Equal(was, is) && slices.EqualFunc(was, is, sameCard) {
		delete(fields, "more_nics")
		fields["disconnected"] = true
	}
	var atOnce []string
	for _, f := range vmfield.All {
		if _, changed := fields[f.Name]; changed && f.Change == vmfield.AtOnce {
			atOnce = append(atOnce, f.Name)
		}
	}
	switch len(atOnce) {
	case 0:
		return ": it counts from the VM's next start on"
	case len(fields):
		return ""
	}
	return ": the new value of " + strings.Join(atOnce, " and ") + " counts at once, and the rest from the VM's next start on"
}

// showMachine prints what a VM is made of.
func showMachine(w io.Writer, v api.VM) {
	if v.MemoryMiB > 0 { // an older host doesn't tell
		row(w, "memory", "%s", sizeText(uint64(v.MemoryMiB)<<20))
	}
	if v.Disks != nil {
		for _, d := range *v.Disks {
			// The row "disk" is what the guest read and wrote, and scripts look for it.
			row(w, "virtual disk "+api.OneLine(d.Name), "%s, %s", sizeText(d.SizeBytes), diskState(d))
		}
	}
	var fields object
	text, _ := json.Marshal(v) // it came from JSON
	_ = json.Unmarshal(text, &fields)
	if v.RouterUndecided && !v.Router {
		fields["router"] = fmt.Sprintf("undecided, which counts as yes: duet vm set %s router=yes, or router=no", v.Name)
	}
	for _, f := range vmfield.All {
		name, inner, _ := strings.Cut(f.Name, ".")
		value := fields[name]
		if parent, ok := value.(object); ok {
			value = parent[inner]
		}
		switch {
		case value == nil || f.Row == "":
		case value == true:
			row(w, f.Row, "yes")
		case f.Type == vmfield.List:
			row(w, f.Row, "%s", strings.ReplaceAll(strings.Trim(fmt.Sprint(value), "[]"), " ", ", "))
		default:
			row(w, f.Row, "%v", value)
		}
	}
	for _, c := range pendingOf(v) {
		row(w, "pending "+api.OneLine(c.Field), "%s", c.Line)
	}
}

// settable lists the fields with that kind of change, for the help.
func settable(change string) string {
	var list []string
	for _, f := range vmfield.All {
		if f.Change == change {
			list = append(list, fmt.Sprintf("%s (%s)", strings.Replace(cmp.Or(f.Word, f.Name), "disks.", "DISK.", 1), f.Values()))
		}
	}
	return listed(list) + ".\n\n"
}

// diskState is a disk's state, the progress of its job, and its kind unless that is the usual one.
func diskState(d api.Disk) string {
	state := d.State
	if d.Doing != "" {
		state += fmt.Sprintf(", %s %.0f %%", d.Doing, d.Percent)
	}
	switch {
	case d.CD:
		state += ", CD"
	case d.SectorBytes > 512:
		state += ", 4Kn"
	}
	if d.SATA {
		state += ", SATA"
	}
	return state
}
