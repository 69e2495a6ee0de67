package main

import (
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/tier"
)

var today = time.Date(2030, 3, 15, 12, 0, 0, 0, time.UTC)

func ago(days int) time.Time { return today.AddDate(0, 0, -days) }

// expect checks that there is exactly one line and that it contains want, or none if want is empty.
func expect(t *testing.T, mode string, got []string, want string) {
	t.Helper()
	if len(got) != min(len(want), 1) || !strings.Contains(strings.Join(got, ""), want) {
		t.Errorf("%s: got %q, want %q", mode, got, want)
	}
}

func TestFindings(t *testing.T) {
	for name, c := range map[string]struct {
		change          func(*tree, *upstream)
		offline, online string
	}{
		"at each limit":     {func(*tree, *upstream) {}, "", ""},
		"old kernel":        {func(t *tree, _ *upstream) { t.kernel.date = ago(61) }, "6.12.9 is 61 days old", "make kernel"},
		"old Go":            {func(t *tree, _ *upstream) { t.toolchain.date = ago(61) }, "go1.27.9 is 61 days old", "go get toolchain@patch"},
		"old CA list":       {func(t *tree, _ *upstream) { t.authorities.date = ago(121) }, "121 days old", "fallback@latest"},
		"stale SBOM":        {func(t *tree, _ *upstream) { t.sbomMatches = false }, "sbom -update", "sbom -update"},
		"stale date":        {func(t *tree, _ *upstream) { t.release.date = ago(15) }, "ReleaseDate in hvd/api/release.go to 2030-03-15", ""},
		"date ahead":        {func(t *tree, _ *upstream) { t.release.date = ago(-2) }, "ReleaseDate", ""},
		"another kernel":    {func(t *tree, _ *upstream) { t.kernel.version = "6.12.8" }, "source.txt", "source.txt"},
		"newer kernel":      {func(_ *tree, u *upstream) { u.kernelPackage = "6.12.10-1" }, "", "have 6.12.10-1"},
		"Debian's revision": {func(_ *tree, u *upstream) { u.kernelPackage = "6.12.9-2" }, "", "have 6.12.9-2"},
		"other CAs":         {func(_ *tree, u *upstream) { u.authoritiesDiffer = true }, "", "the CA list has changed"},
		"Go's patch": {
			func(_ *tree, u *upstream) { u.toolchains = []string{"go1.27.11", "go1.27.10", "go1.28.1"} }, "", "toolchain@go1.27.11",
		},
		"Go still supported": {func(_ *tree, u *upstream) { u.toolchains = []string{"go1.28.0", "go1.28.1", "go1.29rc1"} }, "", ""},
		"Go unsupported":     {func(_ *tree, u *upstream) { u.toolchains = []string{"go1.29.0", "go1.28.6"} }, "", "toolchain@go1.29.0"},
	} {
		t.Run(name, func(t *testing.T) {
			have := tree{
				release: part{"1.0.0", ago(14)}, kernel: part{"6.12.9", ago(60)}, toolchain: part{"go1.27.9", ago(60)},
				authorities: part{"v0.0.0", ago(120)}, kernelPackage: "6.12.9-1", sbomMatches: true,
			}
			newest := upstream{kernelPackage: "6.12.9-1", toolchains: []string{"go1.25.3", "go1.26.12", "go1.27.9"}}
			c.change(&have, &newest)
			expect(t, "offline", checkRelease(have, today), c.offline)
			expect(t, "online", checkUpstream(have, newest, today), c.online)
		})
	}
}

// TestReadsThisTree takes its times from the tree, so that it doesn't fail as the tree ages.
func TestReadsThisTree(t *testing.T) {
	tier.In(t, "check")
	have, err := readTree("../../..")
	if err != nil {
		t.Fatal(err)
	}
	expect(t, "on the kernel's day", lines(kernelAge(have, have.kernel.date), sbomState(have)), "")
	for _, p := range []part{have.release, have.kernel, have.toolchain, have.authorities} {
		if p.version == "" || p.date.Year() < 2026 {
			t.Errorf("read %+v", p)
		}
	}
	if got := checkRelease(have, have.release.date.AddDate(10, 0, 0)); len(got) != 4 {
		t.Errorf("after ten years, not all four are too old: %q", got)
	}
}
