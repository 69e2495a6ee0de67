package vmproc

import "os"

// calmSysmon lets the sleeps of Go's monitor thread last a millisecond longer. Whenever a goroutine
// runs, the monitor polls every 20 µs, which is most of an idle guest's wake-ups. It is the first
// thread that the runtime starts (main in runtime/proc.go). A failure only costs those wake-ups.
func calmSysmon() {
	tasks, err := os.Open("/proc/self/task")
	if err != nil {
		return
	}
	defer tasks.Close()
	if ids, _ := tasks.Readdirnames(2); len(ids) == 2 { // in the order of their creation
		_ = os.WriteFile("/proc/"+ids[1]+"/timerslack_ns", []byte("1000000"), 0)
	}
}
