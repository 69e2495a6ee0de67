package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"golang.org/x/sys/unix"
)

// losses say, for each command that destroys something which no other command brings back, what that is: sentences, or nothing if there
// is nothing to lose. host install asks by itself, for the disk's name.
var losses = map[string]func(ctx context.Context, e env) (string, error){
	"delete":       lossOfVM,
	"stop":         lossByPowerCut,
	"force-start":  lossByTwoCopies,
	"disk delete":  lossOfDisk(1, "is removed, with all that it holds"),
	"disk import":  lossOfDisk(1, "is overwritten: what it holds now is lost"),
	"disk copy":    lossOfDisk(3, "is overwritten: what it holds now is lost"),
	"vm cd":        lossOfCD,
	"host unpair":  lossOfPartner,
	"host restore": lossOfIdentity,
}

// scripted is standard input of a command that a script runs, which may be a terminal all the same.
type scripted struct{ *os.File }

// typed says whether somebody typed this command at a shell: the shell puts each such command into a process group of its own, and a
// script leaves its commands in the script's (POSIX.1-2017, 2.9.3.1 and "set -m"). "go run" is what is typed where it runs the program.
func typed() bool {
	group := unix.Getpgrp()
	if group == os.Getpid() {
		return true
	}
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", group))
	return err == nil && group == os.Getppid() && strings.TrimSpace(string(name)) == "go"
}

// confirm asks whether a command may destroy what it does. Only people are asked: a script that was written before there were questions
// goes on without an answer.
func confirm(ctx context.Context, e env, name string) error {
	loss := losses[name]
	if _, script := e.in.(scripted); script || loss == nil || e.yes || !terminal(e.in) {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	text, err := loss(limited, e)
	if err != nil || text == "" {
		return err
	}
	fmt.Fprintf(e.notes, "%s Go on? [y/N] ", api.OneLine(text))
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

func terminal(in any) bool {
	f, ok := in.(interface{ Fd() uintptr })
	if !ok {
		return false
	}
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}

// readLine reads a line, and not a byte beyond it. The last line may have no end. When ctx ends, the read goes on: the program is
// about to end then, too.
func readLine(ctx context.Context, in io.Reader) (string, error) {
	typed := make(chan string, 1)
	go func() {
		var line []byte
		for b := make([]byte, 1); len(line) < api.MaxBody; {
			n, err := in.Read(b)
			if n > 0 && b[0] != '\n' {
				line = append(line, b[0])
			} else if n > 0 || err != nil {
				break
			}
		}
		typed <- string(line)
	}()
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case line := <-typed:
		return strings.TrimSuffix(line, "\r"), nil
	}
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
	switch len(names) {
	case 0:
		return fmt.Sprintf("VM %s is removed.", e.args[0]), nil
	case 1:
		return fmt.Sprintf("VM %s is removed, with all that is on its disk %s.", e.args[0], names[0]), nil
	}
	return fmt.Sprintf("VM %s is removed, with all that is on its disks %s.", e.args[0], listed(names)), nil
}

func lossByPowerCut(ctx context.Context, e env) (string, error) {
	s, err := e.client.Status(ctx) // which knows of both hosts
	i := slices.IndexFunc(s.VMs, func(v api.VMStatus) bool { return v.Name == e.args[0] && v.RunsOn != "" })
	if err != nil || i < 0 {
		return "", err
	}
	return fmt.Sprintf("VM %s runs on host %s. This is a power cut for it, and what it hasn't saved is lost; duet shutdown %s lets it end in order.",
		e.args[0], s.VMs[i].RunsOn, e.args[0]), nil
}

func lossByTwoCopies(_ context.Context, e env) (string, error) {
	return fmt.Sprintf("If VM %s still runs on the other host, both copies write to its disks, and destroy them. Is the other host off?", e.args[0]), nil
}

// lossOfDisk is for a command whose arguments name a VM and its disk from there on.
func lossOfDisk(at int, what string) func(ctx context.Context, e env) (string, error) {
	return func(ctx context.Context, e env) (string, error) {
		names := slices.DeleteFunc(slices.Clone(e.args), func(word string) bool { return strings.HasPrefix(word, "--") })
		if len(names) < at+2 {
			return "", nil // the command says what is missing
		}
		list, err := e.client.Disks(ctx)
		for _, d := range list {
			if d.VM == names[at] && d.Name == names[at+1] && d.State == "ready" {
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
	return fmt.Sprintf("Host %s forgets host %s: no VM is protected until they are paired again.", h.Name, h.Peer), nil
}

func lossOfIdentity(ctx context.Context, e env) (string, error) {
	h, err := e.client.Host(ctx)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("Host %s restarts, and loses its name, keys, partner, volume and passwords for those of the backup.", h.Name), nil
}
