package main

import (
	"io"
	"strings"
	"testing"
)

func TestSkipUnreadableReachesTheHost(t *testing.T) {
	f := newFolderTest(t)
	for _, line := range []string{"vm backup db", "vm snapshot db", "vm clone db db2"} {
		f.expect(line+" --skip-unreadable", true, " done")
		if last := f.asked[len(f.asked)-1]; !strings.Contains(last, "SkipUnreadable:true") {
			t.Errorf("duet %s: the host got %q", line, last)
		}
	}
}

func TestFolderNamesWhatABackupLacks(t *testing.T) {
	const gap = "; UNREADABLE, and replaced by zeros: sector 1 of disk root"
	f := newFolderTest(t)
	f.scribble(3)
	f.expect("vm backup db DIR --skip-unreadable", true, "; left out: disk swap"+gap)
	f.expect("backup list DIR", true, "; left out: disk swap"+gap)
	f.expect("vm restore db DIR --name db2", true, gap) // like 0.3.0, this host doesn't name it
	user, program := openTerminal(t)
	io.WriteString(user, "n\n")
	var notes strings.Builder
	err := run(t.Context(), append(f.flags, "vm", "restore", "db", f.dir, "--replace"), program, io.Discard, &notes)
	if !strings.Contains(notes.String(), "is lost, except on swap, which the backup leaves out.") {
		t.Errorf("it asks %q: %v", &notes, err)
	}
}
