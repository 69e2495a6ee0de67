package locate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// The bit that switches SpecLockMap off on AMD's Zen: bit 54 of MSR C001_1020h (rr's wiki, "Zen").
const (
	msrLSCfg                 = 0xc0011020
	lockMapByte, lockMapMask = 54 / 8, 1 << (54 % 8)
)

// freezeOnSMI keeps Intel's counters from counting the branches of the firmware's own interrupts.
const freezeOnSMI = "sys/devices/cpu/freeze_on_smi"

// Prepare sets what this host's processor needs to count exactly, on each of its CPUs. It lasts until the host restarts, and takes root's
// rights. A processor that isn't known is left alone. The error is one line for people.
func Prepare() error {
	e, err := hostEvent()
	if err != nil {
		return nil // Probe says so
	}
	return prepare("/", e)
}

// prepare is Prepare for the devices below root.
func prepare(root string, e Event) error {
	if !e.SpecLockMap {
		err := os.WriteFile(filepath.Join(root, freezeOnSMI), []byte("1"), 0o644)
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) { // sysfs makes no file that it lacks
			return fmt.Errorf("have the counters stand still in the firmware's interrupts: %w", err)
		}
		return nil
	}
	return eachLSCfg(root, os.O_RDWR, func(msrs *os.File, value [8]byte) error {
		if value[lockMapByte]&lockMapMask != 0 {
			return nil
		}
		value[lockMapByte] |= lockMapMask
		_, err := msrs.WriteAt(value[:], msrLSCfg)
		return err
	})
}

// specLockMapOff fails unless it is off on each CPU.
func specLockMapOff(root string) error {
	return eachLSCfg(root, os.O_RDONLY, func(_ *os.File, value [8]byte) error {
		if value[lockMapByte]&lockMapMask == 0 {
			return errors.New("it is on")
		}
		return nil
	})
}

// eachLSCfg calls f with each CPU's MSRs, and the value of msrLSCfg there.
func eachLSCfg(root string, mode int, f func(msrs *os.File, value [8]byte) error) error {
	const why = "this processor counts exactly only with SpecLockMap off (MSR C0011020h, bit 54)"
	paths, _ := filepath.Glob(filepath.Join(root, "dev/cpu/*/msr")) // the pattern is well formed
	if len(paths) == 0 {
		return errors.New(why + ", and there is no /dev/cpu/0/msr")
	}
	for _, path := range paths {
		msrs, err := os.OpenFile(path, mode, 0)
		if err == nil {
			var value [8]byte
			if _, err = msrs.ReadAt(value[:], msrLSCfg); err == nil {
				err = f(msrs, value)
			}
			msrs.Close()
		}
		if err != nil {
			return fmt.Errorf("%s; on CPU %s: %w", why, filepath.Base(filepath.Dir(path)), err)
		}
	}
	return nil
}
