// Outdated fails if the kernel, Go or the CA list of a release needs an update, with one line for
// each that names what to do. Run it in the module's root:
//
//	apt-get update && go run ./image/internal/outdated
//	go run ./image/internal/outdated -offline
//
// The first form is for the weekly workflow: it compares with the newest versions. The second is a
// step of the release check: it has only their ages to go by, and also checks the release's date.
package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"time"
)

func main() {
	offline := flag.Bool("offline", false, "use no network: check ages, the SBOM and the release's date")
	flag.Parse()
	if flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	problems, err := run(".", *offline, time.Now().UTC())
	if err != nil {
		problems = []string{"outdated: " + err.Error()}
	}
	if len(problems) > 0 {
		fmt.Fprintln(os.Stderr, strings.Join(problems, "\n"))
		os.Exit(1)
	}
}

func run(root string, offline bool, now time.Time) (problems []string, err error) {
	t, err := readTree(root)
	if err != nil {
		return nil, err
	}
	fmt.Printf("Linux %s (%d days old), %s (%d days), CA list %s (%d days)\n", t.kernelPackage, days(t.kernel, now),
		t.toolchain.version, days(t.toolchain, now), t.authorities.version, days(t.authorities, now))
	if offline {
		return checkRelease(t, now), nil
	}
	u, err := readUpstream(root, t)
	if err != nil {
		return nil, err
	}
	return checkUpstream(t, u, now), nil
}
