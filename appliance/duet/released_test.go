package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/duet-ft/duet/image/tier"
)

// TestReleased runs the command lines of testdata/released as a script does: in a process of their
// own, without a terminal. $A and $B are two hosts, $FA and $FB their fingerprints, and $OFF is a
// host that is off.
func TestReleased(t *testing.T) {
	tier.In(t, "slow")
	datadriven.RunTest(t, "testdata/released", func(t *testing.T, d *datadriven.TestData) string {
		line, in, _ := strings.Cut(d.Input, "\n")
		hosts := []*host{{broken: d.HasArg("broken"), there: d.HasArg("there")}, {}}
		d.MaybeScanArgs(t, "vm", &hosts[0].extra)
		a, b := serve(t, hosts[0]), serve(t, hosts[1])
		if d.HasArg("env") {
			line = "DUET_HOST=$A DUET_TOKEN=tok " + line
		}
		words := strings.Fields(strings.NewReplacer(
			"$A", a.address, "$B", b.address, "$FA", a.fingerprint, "$FB", b.fingerprint, "$OFF", refusing(t),
		).Replace(line))
		at := slices.Index(words, "duet")
		c := exec.CommandContext(t.Context(), os.Args[0], words[at+1:]...)
		c.Env = slices.Concat(os.Environ(), words[:at], []string{asProgram + "=1"})
		var out, notes, compact bytes.Buffer
		c.Stdin, c.Stdout, c.Stderr = strings.NewReader(in), &out, &notes
		if err := c.Run(); c.ProcessState == nil || err != nil && !strings.Contains("\n"+notes.String(), "\nduet: ") {
			t.Fatalf("%s: %v, without a line that says why: %s", line, err, &notes)
		}
		text := fmt.Sprintf("exit %d\n", c.ProcessState.ExitCode())
		switch {
		case d.HasArg("quiet"):
			text += fmt.Sprintf("prints something: %t\n", out.Len() > 0)
		case json.Compact(&compact, out.Bytes()) == nil:
			text += compact.String() + "\n"
		case out.Len() > 0:
			text += strings.TrimSuffix(took.ReplaceAllString(out.String(), "answered"), "\n") + "\n"
		}
		for i, h := range hosts {
			h.mu.Lock()
			for _, asked := range h.asked {
				text += fmt.Sprintf("%c: %s\n", 'a'+i, strings.TrimSpace(asked))
			}
			h.mu.Unlock()
		}
		return text
	})
}
