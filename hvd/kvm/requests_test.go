package kvm

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
)

// TestRequests: a request that this package has and Requests lacks would fail only in a jail.
func TestRequests(t *testing.T) {
	files, _ := filepath.Glob("*.go")
	found := 0
	for _, name := range files {
		source, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`(\w+) += 0x((?:[0-9A-F]{4})?AE[0-9A-F]{2})\b`).FindAllStringSubmatch(string(source), -1) {
			n, _ := strconv.ParseUint(m[2], 16, 64)
			if found++; !slices.Contains(Requests(), n) {
				t.Errorf("Requests lacks %s", m[1])
			}
		}
	}
	if found != len(Requests())-1 { // one is the counter's
		t.Errorf("the sources have %d requests of KVM, and Requests has %d in all", found, len(Requests()))
	}
}
