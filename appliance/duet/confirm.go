package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// confirm asks whether a command may destroy what it does. Only people are asked: a script that was written before there were questions
// goes on without an answer.
func confirm(ctx context.Context, e env, loss func(context.Context, env) (string, error)) error {
	if loss == nil || !e.interactive() {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	text, err := loss(limited, e)
	if err != nil || text == "" {
		return err
	}
	return e.ask(ctx, text+" Continue?")
}

// interactive reports whether there is a person to ask, who hasn't said --yes.
func (e env) interactive() bool {
	_, script := e.in.(scripted)
	return !script && !e.yes && terminal(e.in)
}

// ask asks a question, and fails unless the answer is yes.
func (e env) ask(ctx context.Context, question string) error {
	fmt.Fprintf(e.notes, "%s [y/N] ", api.OneLine(question))
	answer, err := readLine(ctx, e.in)
	if err != nil { // interrupted
		fmt.Fprintln(e.notes)
		return errors.New("nothing is changed")
	}
	if a := strings.ToLower(strings.TrimSpace(answer)); a != "y" && a != "yes" {
		return errors.New("nothing is changed: the answer wasn't y")
	}
	return nil
}

func lossOfVM(ctx context.Context, e env) (string, error) {
	list, err := e.client.VMs(ctx)
	if err != nil || !slices.ContainsFunc(list, func(v api.VM) bool { return v.Name == e.args[0] }) {
		return "", err // the host will say that there is none
	}
	disks, err := e.client.Disks(ctx)
	if err != nil {
		return "", err
	}
	var names []string
	for _, d := range disks {
		if d.VM == e.args[0] {
			names = append(names, fmt.Sprintf("%s (%s)", d.Name, sizeText(d.SizeBytes)))
		}
	}
	more := snapshotsLost(ctx, e)
	switch len(names) {
	case 0:
		return fmt.Sprintf("VM %s will be deleted.%s", e.args[0], more), nil
	case 1:
		return fmt.Sprintf("VM %s will be deleted, with all data on its disk %s.%s", e.args[0], names[0], more), nil
	}
	return fmt.Sprintf("VM %s will be deleted, with all data on its disks %s.%s", e.args[0], listed(names), more), nil
}

func snapshotsLost(ctx context.Context, e env) string {
	list, _ := e.client.Snapshots(ctx, e.args[0]) // an older host has none
	var names []string
	for _, s := range list {
		names = append(names, s.Name)
	}
	if len(names) == 0 {
		return ""
	}
	return " So will its snapshots: " + listed(names) + "."
}

func lossByPowerCut(ctx context.Context, e env) (string, error) {
	s, err := e.client.Status(ctx) // which knows of both hosts
	i := slices.IndexFunc(s.VMs, func(v api.VMStatus) bool { return v.Name == e.args[0] && v.RunsOn != "" })
	if err != nil || i < 0 {
		return "", err
	}
	return fmt.Sprintf("VM %s runs on host %s. This is a power cut for it, and what it hasn't saved is lost; duet vm shutdown %s shuts it down cleanly.",
		e.args[0], s.VMs[i].RunsOn, e.args[0]), nil
}

func lossByFencing(_ context.Context, e env) (string, error) {
	return fmt.Sprintf("If VM %s still runs on the other host, it is fenced there, and loses its memory and unsaved data. Make sure that the other host is off.", e.args[0]), nil
}

// lossOfDisk is for a command whose arguments name a VM and its disk from there on.
func lossOfDisk(at int, what string) func(ctx context.Context, e env) (string, error) {
	return func(ctx context.Context, e env) (string, error) {
		list, err := e.client.Disks(ctx)
		for _, d := range list {
			if d.VM == e.args[at] && d.Name == e.args[at+1] && d.State == "ready" {
				return fmt.Sprintf("Disk %s of VM %s (%s) %s.", d.Name, d.VM, sizeText(d.SizeBytes), what), nil
			}
		}
		return "", err
	}
}

func lossOfPartner(ctx context.Context, e env) (string, error) {
	h, err := e.client.Host(ctx)
	if err != nil || h.Peer == "" {
		return "", err
	}
	return fmt.Sprintf("Host %s will be unpaired from host %s: no VM is protected until they are paired again.", h.Name, h.Peer), nil
}

func lossOfIdentity(ctx context.Context, e env) (string, error) {
	h, err := e.client.Host(ctx)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("Host %s restarts, and loses its name, keys, partner, volume and passwords for those of the backup.", h.Name), nil
}
