package target

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// wakeUp is ISTGT_SIGWAKEUP, SIGRTMIN+1 of glibc. Its handler is empty.
const wakeUp = unix.Signal(35)

// hurryLogins cuts short the second that istgt sleeps in each login, with a lock that other logins
// wait for (istgt_iscsi_drop_old_conns). That is the first sleep of a connection's thread, and
// istgt's own wake-up signal ends it. Later sleeps protect memory that is about to be freed, and
// are left alone.
func (t *Target) hurryLogins() {
	const every, lookFor = 20 * time.Millisecond, 5 * time.Second
	pid, sleeping := t.cmd.Process.Pid, fmt.Append(nil, unix.SYS_CLOCK_NANOSLEEP, " ")
	until := map[string]time.Time{} // by thread: how long it may still be logging in
	for tick := time.Tick(every); ; {
		select {
		case <-t.done:
			return
		case <-tick:
		}
		threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid)) // none once it has ended
		alive := make(map[string]time.Time, len(threads))
		for _, thread := range threads {
			name := thread.Name()
			end, known := until[name]
			if !known {
				end = time.Now().Add(lookFor)
			}
			if alive[name] = end; time.Now().After(end) {
				continue
			}
			if call, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%s/syscall", pid, name)); bytes.HasPrefix(call, sleeping) {
				tid, _ := strconv.Atoi(name)
				_ = unix.Tgkill(pid, tid, wakeUp) // else the login takes its second
				alive[name] = time.Time{}
			}
		}
		until = alive
	}
}
