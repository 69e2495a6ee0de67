package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

func TestOnce(t *testing.T) {
	for _, grade := range []api.Grade{api.Fine, api.Missing, api.Broken} {
		hvd, out := filepath.Join(t.TempDir(), "hvd"), filepath.Join(t.TempDir(), "report")
		script := fmt.Sprintf("#!/bin/sh\ntest -s \"$7\" && printf '{\"what\":\"clock\",\"grade\":%q,\"line\":\"%%s %%s\"}' $3 $5\n", grade)
		if err := os.WriteFile(hvd, []byte(script), 0o700); err != nil {
			t.Fatal(err)
		}
		failed := once(t.Context(), []string{"--hvd", hvd, "--kernel", "vmlinuz", "--out", out, "--for", "7s"})
		var report api.HostTest
		text, err := os.ReadFile(out)
		if err := errors.Join(err, json.Unmarshal(text, &report)); err != nil {
			t.Fatal(err)
		}
		if (failed != nil) != (grade == api.Broken) || report.Passed() != (failed == nil) || report.Computer["kernel"] == "" ||
			len(report.Results) != 3 || report.Results[0].Grade != api.Missing || report.Results[2].Line != "7s vmlinuz" {
			t.Errorf("%s: %v\n%s", grade, failed, text)
		}
	}
	for _, args := range [][]string{{"--what"}, {"--hvd=a"}, {"--hvd=a", "--kernel=b", "--out=c", "--for=0s"}} {
		if err := once(t.Context(), args); !errors.Is(err, errUsage) {
			t.Errorf("%q: %v", args, err)
		}
	}
}
