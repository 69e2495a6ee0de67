package qemu

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRateDespitePreemption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin, reads := time.Now(), 0
		kHz := measureKHz(func() uint64 {
			if reads++; reads%7 != 0 {
				time.Sleep(time.Duration(reads) * time.Millisecond)
			}
			return 2 * uint64(time.Since(begin))
		})
		if kHz != 2_000_000 {
			t.Errorf("a counter of 2 GHz has %d kHz", kHz)
		}
	})
}
