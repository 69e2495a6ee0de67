package main

import (
	"fmt"
	"go/version"
	"slices"
	"strings"
	"time"
)

// The limits are ages in days. They are about twice the time between two updates, so that a newer
// version very likely exists: Go gets one each month, and Debian's kernel more often.
const (
	kernelDays      = 60
	goDays          = 60
	authoritiesDays = 120
	releaseDays     = 14
)

const authoritiesModule = "golang.org/x/crypto/x509roots/fallback"

// What to do about each finding.
const (
	updateKernel      = "run go run ./image packages -kernel, upgrade Debian's source package, and run make kernel"
	updateGo          = "run go get toolchain@"
	updateAuthorities = "run go get " + authoritiesModule + "@latest"
	updateSBOM        = "run go test ./image/sbom -update"
)

// part is a version of something that a release contains.
type part struct {
	version string
	date    time.Time
}

// tree is what a release would contain.
type tree struct {
	release, kernel, toolchain, authorities part
	// kernelPackage is the version of the Debian package that the kernel was built from.
	kernelPackage string
	sbomMatches   bool
}

// upstream is what has been published.
type upstream struct {
	kernelPackage string
	toolchains    []string // such as go1.27.5, in any order
	// authoritiesDiffer compares the lists, since their module gets a new version with every commit
	// to golang.org/x/crypto.
	authoritiesDiffer bool
}

// checkRelease returns a line for each reason not to release the tree now.
func checkRelease(t tree, now time.Time) []string {
	date := ""
	// A date can be a day ahead in another time zone.
	if age := days(t.release, now); age > releaseDays || age < -1 {
		date = fmt.Sprintf("release %s has the date %s: set ReleaseDate in hvd/api/release.go to %s",
			t.release.version, t.release.date.Format(time.DateOnly), now.Format(time.DateOnly))
	}
	return lines(kernelAge(t, now), goAge(t, now), authoritiesAge(t, now), sbomState(t), date)
}

// checkUpstream returns a line for each part that needs an update. The limits of age apply here
// too: an urgent release must not be the first to meet them, and upstream may have stopped.
func checkUpstream(t tree, u upstream, now time.Time) []string {
	kernel, toolchain, authorities := kernelAge(t, now), goAge(t, now), authoritiesAge(t, now)
	if u.kernelPackage != t.kernelPackage {
		kernel = fmt.Sprintf("the kernel is from %s, and apt's lists have %s: %s", t.kernelPackage, u.kernelPackage, updateKernel)
	}
	if next := nextToolchain(t.toolchain.version, u.toolchains); next != t.toolchain.version {
		toolchain = fmt.Sprintf("%s is superseded: %s%s", t.toolchain.version, updateGo, next)
	}
	if u.authoritiesDiffer {
		authorities = "the CA list has changed: " + updateAuthorities
	}
	return lines(kernel, toolchain, authorities, sbomState(t))
}

// nextToolchain is the newest patch of a toolchain's major release. Once two later major releases
// exist, that one gets no more fixes, and the result is the newest toolchain of all.
func nextToolchain(current string, all []string) string {
	patch, newest, later := current, current, map[string]bool{}
	for _, v := range all {
		if strings.Contains(v, "rc") || strings.Contains(v, "beta") || version.Compare(v, current) <= 0 {
			continue
		}
		if version.Compare(v, newest) > 0 {
			newest = v
		}
		if version.Lang(v) != version.Lang(current) {
			later[version.Lang(v)] = true
		} else if version.Compare(v, patch) > 0 {
			patch = v
		}
	}
	if len(later) >= 2 {
		return newest
	}
	return patch
}

func kernelAge(t tree, now time.Time) string {
	if upstream, _, _ := strings.Cut(t.kernelPackage, "-"); upstream != t.kernel.version {
		return fmt.Sprintf("the kernel is %s, but %s has %s: run make kernel", t.kernel.version, kernelSource, t.kernelPackage)
	}
	return tooOld("the kernel ", t.kernel, kernelDays, now, updateKernel)
}

func goAge(t tree, now time.Time) string {
	return tooOld("", t.toolchain, goDays, now, updateGo+"patch")
}

func authoritiesAge(t tree, now time.Time) string {
	return tooOld("the CA list ", t.authorities, authoritiesDays, now, updateAuthorities)
}

func sbomState(t tree) string {
	if t.sbomMatches {
		return ""
	}
	return "the SBOM doesn't match the image: " + updateSBOM
}

func tooOld(name string, p part, limit int, now time.Time, fix string) string {
	age := days(p, now)
	if age <= limit {
		return ""
	}
	return fmt.Sprintf("%s%s is %d days old, and the limit is %d: %s", name, p.version, age, limit, fix)
}

func days(p part, now time.Time) int { return int(now.Sub(p.date) / (24 * time.Hour)) }

func lines(all ...string) []string {
	return slices.DeleteFunc(all, func(line string) bool { return line == "" })
}
