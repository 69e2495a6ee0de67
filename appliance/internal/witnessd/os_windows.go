package witnessd

import (
	"os"

	"golang.org/x/sys/windows"
)

// lock holds f until it is closed, or the process ends. It locks a byte behind the content, which
// other programs couldn't read otherwise.
func lock(f *os.File) error {
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	return windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, &windows.Overlapped{Offset: 1 << 30})
}

// syncDir does nothing: package os can't flush a directory here. A new file's flush has to do.
func syncDir(string, func(*os.File) error) error { return nil }
