package main

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"runtime/debug"
)

// build names this very program: the revision that it was built from, where the build recorded one, and the first
// digits of its SHA-256, which differ whenever anything does.
func build() string {
	revision := ""
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			switch {
			case s.Key == "vcs.revision":
				revision = s.Value[:min(len(s.Value), 12)] + revision
			case s.Key == "vcs.modified" && s.Value == "true":
				revision += "+changes"
			}
		}
	}
	sum := "unknown"
	if f, err := os.Open("/proc/self/exe"); err == nil {
		h := sha256.New()
		if _, err := io.Copy(h, f); err == nil {
			sum = fmt.Sprintf("%x", h.Sum(nil)[:6])
		}
		f.Close()
	}
	if revision == "" {
		return sum
	}
	return revision + " " + sum
}
