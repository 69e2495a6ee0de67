package offline

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// raisedNice gives a thread about nine times the processor share of an ordinary one.
	raisedNice = -10
	// raiseEvery is how long a new thread has the ordinary priority at most.
	raiseEvery = 200 * time.Millisecond
)

// EnterWithPriority is [Enter] for a program that is the switches and proxies of many hosts. Linux
// shares busy processors by thread, so the hosts' many threads would starve the few that forward
// their frames, and healthy hosts would suspect each other. The programs that it starts keep the
// ordinary priority. Without CAP_SYS_NICE, so does the program itself.
func EnterWithPriority() { enter(keepRaised) }

// keepRaised raises the priority of a process's threads until the process ends or Linux refuses.
// It runs outside the user namespace, in which nobody may do that.
func keepRaised(pid int) {
	for tick := time.Tick(raiseEvery); raise(pid) == nil; {
		<-tick
	}
}

// raise raises the priority of the threads that a process has now. The flag that keeps it from
// their child processes also keeps it from new threads.
func raise(pid int) error {
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil {
		return err
	}
	attr := unix.SchedAttr{Size: unix.SizeofSchedAttr, Flags: unix.SCHED_FLAG_RESET_ON_FORK, Nice: raisedNice}
	for _, thread := range threads {
		tid, err := strconv.Atoi(thread.Name())
		if err == nil {
			err = unix.SchedSetAttr(tid, &attr, 0)
		}
		if err != nil && !errors.Is(err, unix.ESRCH) {
			return err
		}
	}
	return nil
}
