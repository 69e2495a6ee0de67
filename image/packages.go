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
	kernel := flags.Bool("kernel", false, "install what \"make kernel\" needs, and nothing else")
	if err := parse(flags, args); err != nil {
		return err
	}
	say := func(line string) { fmt.Println(line) }
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("packages: %.40q is no flag; packages -h shows them", flags.Arg(0))
	case *kernel:
		return needs.Install(ctx, needs.KernelPackages, say)
	}
	if *tests { // in one line with the others, for who has to type it
		if err := needs.Install(ctx, slices.Concat(needs.Packages, needs.TestPackages), say); err != nil {
			return err
		}
	}
	return guest.Ready(ctx, say)
}
