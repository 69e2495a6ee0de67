package main

import (
	"context"
	"flag"
	"fmt"
	"slices"

	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/needs"
)

// packages sees to it that this computer has what is needed, or says in one line what to do.
func packages(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("packages", flag.ContinueOnError)
	tests := flags.Bool("tests", false, "also install what single tests compare Duet with or run it in")
	only := flags.String("for", "", "install only what this `TARGET` of make needs: test or check")
	kernel := flags.Bool("kernel", false, "install what \"make kernel\" needs, and nothing else")
	if err := parse(flags, args); err != nil {
		return err
	}
	say := func(line string) { fmt.Println(line) }
	wanted, ready := needs.AllTestPackages, guest.Ready
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("packages: %.40q is no flag; packages -h shows them", flags.Arg(0))
	case *kernel:
		return needs.Install(ctx, needs.KernelPackages, say)
	case *only == "check":
		return needs.Install(ctx, needs.CheckPackages, say)
	case *only == "test":
		wanted, ready = slices.Concat(needs.Packages, needs.TestPackages), guest.ReadyForMinimal
	case *only != "":
		return fmt.Errorf("packages -for %.40q: expected test or check", *only)
	case !*tests:
		return ready(ctx, say)
	}
	if err := needs.Install(ctx, wanted, say); err != nil { // in one line, for who has to type it
		return err
	}
	if err := ready(ctx, say); err != nil {
		return err
	}
	return guest.UnpackServers(ctx, say)
}
