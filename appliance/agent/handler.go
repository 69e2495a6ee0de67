package main

import (
	"fmt"
	"time"

	"github.com/duet-ft/duet/appliance/agent/wire"
)

// System is the machine that the agent runs on.
type System interface {
	// Info describes the machine as it is now.
	Info() (wire.Info, error)
	// Shutdown starts to shut down, by wire.PowerOff or wire.Reboot, and returns
	// without waiting for the end.
	Shutdown(mode string) error
	// Mounts lists the file systems on block devices, in the order in which they were mounted.
	Mounts() ([]string, error)
	// Freeze is false for a file system that can't be frozen, or that somebody else has frozen.
	Freeze(mount string) (frozen bool, err error)
	// Thaw reports whether the file system was frozen.
	Thaw(mount string) bool
	// Remember keeps a list of file systems for the next process, which gets it by Remembered.
	Remember(mounts []string)
	Remembered() []string
}

// handle answers one request line. What has to happen after the reply is on its
// way is returned as after, or nil.
func handle(sys System, f *freezer, line []byte) (reply []byte, after func() error) {
	value, after, err := execute(sys, f, line)
	return wire.FormatReply(value, err), after
}

func execute(sys System, f *freezer, line []byte) (value any, after func() error, failed *wire.Error) {
	r, failed := wire.ParseRequest(line)
	if failed != nil {
		return nil, nil, failed
	}
	switch r.Execute {
	case wire.Ping:
		return nil, nil, wire.ParseArguments(r, nil)
	case wire.Information:
		if failed := wire.ParseArguments(r, nil); failed != nil {
			return nil, nil, failed
		}
		info, err := sys.Info()
		if err != nil {
			return nil, nil, &wire.Error{Class: wire.ClassGeneric, Desc: err.Error()}
		}
		return info, nil, nil
	case wire.Shutdown:
		var a wire.ShutdownArguments
		if failed := wire.ParseArguments(r, &a); failed != nil {
			return nil, nil, failed
		}
		if a.Mode != wire.PowerOff && a.Mode != wire.Reboot {
			return nil, nil, &wire.Error{
				Class: wire.ClassBadRequest,
				Desc:  fmt.Sprintf("arguments of shutdown: mode %.40q is neither %q nor %q", a.Mode, wire.PowerOff, wire.Reboot),
			}
		}
		return nil, func() error { return sys.Shutdown(a.Mode) }, nil
	case wire.Freeze:
		value, failed = executeFreeze(f, r)
		return value, nil, failed
	case wire.Thaw:
		if failed := wire.ParseArguments(r, nil); failed != nil {
			return nil, nil, failed
		}
		return f.thaw(), nil, nil
	}
	return nil, nil, &wire.Error{
		Class: wire.ClassCommandNotFound,
		Desc:  fmt.Sprintf("no command %.40q: there are ping, info, shutdown, freeze and thaw", r.Execute),
	}
}

func executeFreeze(f *freezer, r wire.Request) (frozen int, failed *wire.Error) {
	var a wire.FreezeArguments
	if failed := wire.ParseArguments(r, &a); failed != nil {
		return 0, failed
	}
	if a.Seconds < 1 || a.Seconds > wire.MaxFreezeSeconds {
		return 0, &wire.Error{Class: wire.ClassBadRequest, Desc: fmt.Sprintf("arguments of freeze: seconds must be 1 to %d", wire.MaxFreezeSeconds)}
	}
	frozen, err := f.freeze(time.Duration(a.Seconds) * time.Second)
	if err != nil {
		return 0, &wire.Error{Class: wire.ClassGeneric, Desc: err.Error()}
	}
	return frozen, nil
}
