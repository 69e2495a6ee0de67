package main

import (
	"context"
	"runtime/debug"

	"github.com/duet-ft/duet/hvd/api"
)

// build is the commit that this program was built from. The linker sets it for a release.
var build string

func version() string {
	from := build
	if info, ok := debug.ReadBuildInfo(); ok && from == "" && info.Main.Version != "(devel)" {
		from = info.Main.Version
	}
	return because(api.Release, from)
}

func showVersion(_ context.Context, e env) error { return e.say("duet %s", version()) }
