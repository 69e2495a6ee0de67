package procs

import "os"

// CalmSysmon lets the sleeps of Go's monitor thread last a millisecond longer. Whenever a goroutine
// runs, the monitor polls every 20 µs, which is most of an idle process's wake-ups. It is the first
// thread that the runtime starts (main in runtime/proc.go). A failure only costs those wake-ups.
//
// Threads that the monitor starts inherit the slack, and so would a child process of theirs.
func CalmSysmon() {
	tasks, err := os.Open("/proc/self/task")
	if err != nil {
		return
	}
	defer tasks.Close()
	if ids, _ := tasks.Readdirnames(2); len(ids) == 2 { // in the order of their creation
		_ = os.WriteFile("/proc/"+ids[1]+"/timerslack_ns", []byte("1000000"), 0)
	}
}
