package lab

import (
	"slices"
	"testing"
)

func TestCrashes(t *testing.T) {
	boot := []string{
		"[    0.000000] Linux version 6.12.122-duet",
		"[    0.000000] Command line: panic=10 oops=panic",
	}
	crash := []string{
		"[    6.874147] Oops: double fault: 0000 [#1] SMP NOPTI",
		"[    6.874147] Kernel panic - not syncing: Fatal exception in interrupt",
	}
	for name, c := range map[string]struct{ console, want []string }{
		"healthy":  {boot, nil},
		"panic":    {slices.Concat(boot, crash, boot), append(crash, "restarted")},
		"watchdog": {slices.Concat(boot, boot), []string{"restarted"}},
		"many":     {slices.Repeat(crash, 100), slices.Repeat(crash, maxCrashLines/2)},
	} {
		if got := crashes(c.console); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
