package exercise

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"os"
	"reflect"

	"golang.org/x/sys/unix"
)

// kvmclock is the page in which KVM tells one CPU the time. Users' guests keep time by it, but
// Duet's kernel has no driver for it. Source: Linux's Documentation/virt/kvm/x86/msr.rst.
type kvmclock []byte

func readTSC() uint64

func openKVMClock(cpu int) (kvmclock, error) {
	const msrSystemTime, enabled, frameMask = 0x4b564d01, 1, 1<<55 - 1
	page, err := unix.Mmap(-1, 0, pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_SHARED|unix.MAP_LOCKED)
	if err != nil {
		return nil, err
	}
	pagemap, err := os.Open("/proc/self/pagemap")
	if err != nil {
		return nil, err
	}
	defer pagemap.Close()
	word := make([]byte, 8)
	if _, err := pagemap.ReadAt(word, int64(reflect.ValueOf(page).Pointer()/pageSize*8)); err != nil {
		return nil, err
	}
	msrs, err := os.OpenFile(fmt.Sprintf("/dev/cpu/%d/msr", cpu), os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	defer msrs.Close()
	binary.LittleEndian.PutUint64(word, binary.LittleEndian.Uint64(word)&frameMask*pageSize|enabled)
	_, err = msrs.WriteAt(word, msrSystemTime)
	return page, err
}

// read must run on the clock's CPU. KVM then changes the page only between two instructions.
func (c kvmclock) read() (tsc, ns uint64) {
	le := binary.LittleEndian
	for {
		before := [32]byte(c)
		if tsc = readTSC(); before != [32]byte(c) {
			continue
		}
		ticks, shift := tsc-le.Uint64(before[8:]), int8(before[28])
		high, low := bits.Mul64(ticks<<max(shift, 0)>>max(-shift, 0), uint64(le.Uint32(before[24:])))
		return tsc, le.Uint64(before[16:]) + (high<<32 | low>>32)
	}
}
