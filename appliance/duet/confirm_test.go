package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// destroying are the commands that ask before, with what they say is lost.
var destroying = map[string]string{
	"disk import --as-is db root /empty": "Disk root of VM db (20G) will be overwritten",
	"delete db":                          "VM db will be deleted, with all data on its disks root (20G) and data (3M). So will its snapshots: monday.",
	"stop db":                            "VM db runs on host a. This is a power cut for it",
	"force-start db":                     "it is fenced there",
	"disk delete db root":                "Disk root of VM db (20G) will be deleted, with all its data.",
	"disk import db root /empty":         "Disk root of VM db (20G) will be overwritten",
	"disk copy web root db root":         "Disk root of VM db (20G) will be overwritten",
	"vm cd db --eject":                   "Disk data of VM db (3M) is its CD",
	"host shutdown":                      "Host a powers off",
	"pair shutdown":                      "both hosts power off",
	"vm rollback db Monday":              "VM db returns to snapshot monday, and loses all that was written since 2026-01-02 02:00:00.",
	"vm snapshot delete db monday":       "Snapshot monday of VM db, taken at 2026-01-02 02:00:00, will be deleted.",
	"vm restore web --name db --replace": "VM db will be replaced by backup 3 of web, made at 2026-01-02 02:00:00 by this pair",
	"vm apply due":                       "started with these changes: disk old (1G) is deleted.",
	"vm clone db test":                   "VM test will be CONNECTED to the network of db, since this host's release can't disconnect network cards. Continue?",
	"host unpair":                        "Host a will be unpaired from host b",
	"host restore /empty":                "Host a restarts, and loses its name",
}

// TestQuestions has a terminal asked before something is lost, and neither a script nor who says --yes.
func TestQuestions(t *testing.T) {
	asked := map[string]bool{}
	for line, want := range destroying {
		words := strings.Fields(line)
		tree := newTree(env{})
		cmd, _, _ := tree.root.Find(tree.normalize(words))
		name := tree.declared[cmd].name
		asked[name] = true
		t.Run(name, func(t *testing.T) {
			for _, c := range []struct {
				answer string
				yes    bool
				asks   bool
				done   bool
			}{{"n\n", false, true, false}, {"\n", false, true, false}, {"Y\n", false, true, true}, {"", true, false, true}} {
				user, program := openTerminal(t)
				if _, err := io.WriteString(user, c.answer); err != nil {
					t.Fatal(err)
				}
				h := &host{paired: true, cd: true}
				args := append(serve(t, h).flags(), words...)
				if c.yes {
					args = append(args, "--yes")
				}
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
				defer cancel()
				var notes strings.Builder
				err := run(ctx, args, program, io.Discard, &notes)
				if got := strings.Contains(notes.String(), want); got != c.asks {
					t.Errorf("answer %q, --yes %t: it says %q", c.answer, c.yes, notes.String())
				}
				if refused := err != nil && strings.HasPrefix(err.Error(), "nothing is changed"); refused == c.done {
					t.Errorf("answer %q, --yes %t: %v", c.answer, c.yes, err)
				}
				if !c.done && len(h.asked) > 0 {
					t.Errorf("answer %q: the host was told %q", c.answer, h.asked)
				}
			}
		})
	}
	for _, c := range slices.Concat(topCommands(), vmCommands(), diskCommands(), hostCommands(), userCommands(), backupCommands(), snapshotCommands()) {
		if c.loss != nil && !asked[c.name] {
			t.Errorf("%s isn't tested", c.name)
		}
	}
}

// TestScriptsAreNotAsked has a command that a script runs at a terminal do its work without an answer, as it did before there were questions.
func TestScriptsAreNotAsked(t *testing.T) {
	_, program := openTerminal(t)
	h := &host{paired: true}
	if err := run(t.Context(), append(serve(t, h).flags(), "delete", "db"), scripted{program}, io.Discard, io.Discard); err != nil || !slices.Contains(h.asked, "delete db") {
		t.Errorf("%v, and the host was told %q", err, h.asked)
	}
	// A shell gives a command that is typed a group of its own. This process stands for one.
	const variable = "DUET_TEST_TYPED"
	if os.Getenv(variable) != "" {
		fmt.Printf("typed: %t\n", typed())
		return
	}
	for _, is := range []bool{true, false} {
		c := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestScriptsAreNotAsked$", "-test.v")
		c.Env, c.SysProcAttr = append(os.Environ(), variable+"=1"), &syscall.SysProcAttr{Setpgid: is}
		if out, err := c.CombinedOutput(); err != nil || !strings.Contains(string(out), fmt.Sprintf("typed: %t\n", is)) {
			t.Errorf("in a group of its own: %t; %v\n%s", is, err, out)
		}
	}
}
