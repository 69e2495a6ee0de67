package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestOnlyATestThatRanPasses(t *testing.T) {
	const script = `#!/bin/sh
case $3 in
*Fails*) echo '--- PASS: Fails (0s)'; exit 1;;
*Passes*) echo '--- PASS: Passes (0s)';;
*Skips*) echo '--- PASS: Skips (0s)'; echo '    --- SKIP: Skips/a (0s)';;
esac
echo PASS
`
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, vmTests), []byte(script), 0o755))
	chosen := []part{vmTest("Fails"), vmTest("Passes"), vmTest("Skips"), vmTest("Gone")}
	if err := runParts(t.Context(), io.Discard, dir, chosen); fmt.Sprint(err) != "failed: Fails, Skips, Gone" {
		t.Error(err)
	}
}

func TestChoose(t *testing.T) {
	if all, err := choose(regexp.MustCompile("")); len(all) != len(parts) {
		t.Error(len(all), err)
	}
	if _, err := choose(regexp.MustCompile("list")); !strings.Contains(fmt.Sprint(err), "failover, host-test") {
		t.Error(err)
	}
}
