package lab

import (
	"regexp"
	"strings"
)

// maxCrashLines keeps a kernel that crashes again and again from filling an error.
const maxCrashLines = 6

var crashLine = regexp.MustCompile(`\] (Oops: |RIP: 0010:|Kernel panic|Out of memory|rcu: INFO: )`)

// Crashes returns the kernel's first lines about crashes, stalls and restarts since Boot. A host
// restarts by itself, so the end of its log soon shows none of that.
func (h *Host) Crashes() []string {
	if m := h.lastBooted(); m != nil {
		return crashes(m.Console().Lines(0))
	}
	return nil
}

func crashes(console []string) (found []string) {
	booted := false
	for _, line := range console {
		switch {
		case crashLine.MatchString(line):
			found = append(found, line)
		case strings.Contains(line, "] Linux version "):
			if booted {
				found = append(found, "restarted")
			}
			booted = true
		}
	}
	return found[:min(len(found), maxCrashLines)]
}
