package kvm

import (
	"errors"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// TestTheSameCoreAlwaysAsks starts on each core, as a process on a hybrid processor may.
func TestTheSameCoreAlwaysAsks(t *testing.T) {
	runtime.LockOSThread() // the thread ends with the test, and so does its affinity
	asked := map[unix.CPUSet]bool{}
	for core := range 1024 {
		var start, during, after unix.CPUSet
		if start.Set(core); unix.SchedSetaffinity(0, &start) != nil {
			continue
		}
		err := onFirstCore(func() error { return unix.SchedGetaffinity(0, &during) })
		if err = errors.Join(err, unix.SchedGetaffinity(0, &after)); err != nil || during.Count() != 1 || after != start {
			t.Errorf("from core %d: %x asked, and the thread then has %x: %v", core, during[0], after[0], err)
		}
		asked[during] = true
	}
	if len(asked) != 1 {
		t.Errorf("%d different cores asked", len(asked))
	}
}
