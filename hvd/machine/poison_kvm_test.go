package machine

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// asVictim has the test's program be the process whose guest's memory fails.
const asVictim = "DUET_TEST_POISONED"

// TestMemoryFailure has the kernel treat a page of a guest as after a machine check. That guest's process has to end before the guest
// uses the page, and another process' guest has to run on.
func TestMemoryFailure(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	m := newTiny(t, []byte{0xff, 0x04, 0x25, 0x00, 0x00, 0x20, 0x00, 0xe6, 0x80, 0xeb, 0xf5}) // 1: inc dword [200000h]; out; jmp 1b
	_, err := toOut(m)
	must(t, err)
	if os.Getenv(asVictim) != "" {
		must(t, unix.Madvise(m.Memory.Page(0x200), unix.MADV_HWPOISON))
		_, err := toOut(m)
		fmt.Println("went on:", err)
		return
	}
	victim := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestMemoryFailure$")
	victim.Env = append(os.Environ(), asVictim+"=1")
	out, err := victim.CombinedOutput()
	if said := string(out); err == nil || !strings.Contains(said, "SIGBUS") || strings.Contains(said, "went on") {
		t.Errorf("%v: %.600s", err, said)
	}
	_, err = toOut(m)
	if n, read := m.Memory.Uint32(0x200000); err != nil || read != nil || n != 2 {
		t.Errorf("the other guest has counted to %d: %v, %v", n, err, read)
	}
}
