package iscsi

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/target"
)

// DialFake returns a session through a gate, with a target of that vendor and product. Like the
// mirror, it declares DPOFUA and a write cache, by the bytes of LIO's buffered fileio
// (spc_emulate_modesense). sent returns a letter for each command so far: F is a write with FUA, w
// one without, and s a flush.
func DialFake(t *testing.T, name string) (s *Session, own Blocks, sent func() string) {
	var mu sync.Mutex
	var seen []byte
	f := newFake(t)
	f.intercept = func(c *fakeConn, h *header, _ []byte) bool {
		mu.Lock()
		defer mu.Unlock()
		switch cdb := h[32:]; {
		case h.op() != opSCSICommand:
		case cdb[0] == scsiInquiry && cdb[1] == 0:
			c.reply(h, append(make([]byte, 8), name...))
			return true
		case cdb[0] == scsiModeSense && cdb[2] == 0x08:
			c.reply(h, []byte{23, 0, 0x10, 0, 0x08, 0x12, 0x04, 16: 0x20, 23: 0})
			return true
		case cdb[0] == scsiWrite16 && cdb[1] == 0x08:
			seen = append(seen, 'F')
		case cdb[0] == scsiWrite16:
			seen = append(seen, 'w')
		case cdb[0] == scsiSyncCache16:
			seen = append(seen, 's')
		}
		return false
	}
	cfg, _ := gated(t, f.config())
	s = dialTest(t, cfg)
	var declared Features
	mustDo(t, "MODE SENSE", s.lookModes(t.Context(), &declared))
	if declared.ForceAccess != Yes || declared.WriteCache != Yes {
		t.Fatalf("the target declares %+v", declared)
	}
	return s, Blocks{ownFirst, ownCount}, func() string {
		mu.Lock()
		defer mu.Unlock()
		return string(seen)
	}
}

// TestIstgtGetsNoFUA: it ignores the bit, and the lab's calls itself Duet.
func TestIstgtGetsNoFUA(t *testing.T) {
	t.Parallel()
	if s := dialTest(t, testConfig(startBy(t, target.Start, target.Config{QuickLogins: true}), "host")); s.HonoursFUA() {
		t.Errorf("%+v is taken for the mirror", s.Inquiry())
	}
}

// TestInspectorPassesOnlyFUA tries each value of a CDB's flags, on the initiator's own blocks and on others.
func TestInspectorPassesOnlyFUA(t *testing.T) {
	for op, out := range map[byte]int{scsiRead16: 0, scsiWrite16: 512, scsiWriteSame16: 512, scsiCompareAndWrite: 1024} {
		for flags := range 256 {
			for _, lba := range []uint64{ownFirst, ownFirst - 1} {
				c := cdbBlocks(op, lba, 1)
				c[1] = byte(flags)
				_, err := testInspector().outward(commandPDU(1, c, make([]byte, out), out), time.Time{})
				granted := lba == ownFirst && (flags == 0 || op == scsiWrite16 && flags == 0x08)
				if errors.Is(err, ErrNotGranted) == granted {
					t.Errorf("command %#x with flags %#x at block %d: %v", op, flags, lba, err)
				}
			}
		}
	}
}
