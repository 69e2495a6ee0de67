package iscsi

import (
	"encoding/binary"
	"testing"
	"time"
)

// TimedArray is a thin target of 8 TiB in simulated time. It takes one command after the other,
// and stores only block 0; all others read as zeros.
type TimedArray struct {
	IOPS, Bytes float64 // a second
	Sync        time.Duration
	WriteSame   uint64 // blocks of one command at most; 0: no limit
}

// Run runs a test with a session to the array. counted tells how often a SCSI command came.
func (a TimedArray) Run(t *testing.T, test func(t *testing.T, s *Session, counted func(op byte) int)) {
	untimed(t, func(t *testing.T, f *fakeTarget) {
		turns, over := make(chan func(), 1<<16), make(chan struct{})
		go func() {
			defer close(over)
			for turn := range turns {
				turn()
			}
		}()
		f.window = maxInFlight
		f.intercept = func(c *fakeConn, h *header, _ []byte) bool {
			if h.op() != opSCSICommand {
				return false
			}
			takes, reply, mine := a.answer(h)
			if own := *h; mine {
				turns <- func() {
					if time.Sleep(takes); reply != nil {
						c.reply(&own, reply)
					} else {
						c.status(own.itt(), statusGood, nil)
					}
				}
			}
			return mine
		}
		cfg := f.config()
		cfg.Timeout = 0 // the default
		s, err := Dial(t.Context(), cfg)
		mustDo(t, "login", err)
		defer func() { s.Close(); close(turns); <-over }()
		test(t, s, f.counted)
	})
}

// answer says how long a command takes, and what it reads; mine is false if the fake does it.
func (a TimedArray) answer(h *header) (takes time.Duration, reply []byte, mine bool) {
	be := binary.BigEndian
	moves := func(blocks uint32) time.Duration {
		return time.Duration(1e9 * max(1/a.IOPS, 512*float64(blocks)/a.Bytes))
	}
	switch op, stored := h[32], be.Uint64(h[34:]) == 0; {
	case op == scsiServiceIn16:
		return 0, append(be.AppendUint32(be.AppendUint64(nil, 1<<34-1), 512), make([]byte, 20)...), true
	case op == scsiInquiry && h[34] == 0xb0:
		page := append([]byte{0, 0xb0, 0, 60}, make([]byte, 60)...)
		be.PutUint64(page[36:], a.WriteSame)
		return 0, page, true
	case op == scsiRead16 && !stored:
		return moves(h.u32(42)), make([]byte, h.u32(20)), true
	case op == scsiUnmap, op == scsiWriteSame16 && h[33]&0x08 != 0:
		return time.Millisecond, nil, true
	case op == scsiWrite16 && !stored, op == scsiWriteSame16:
		return moves(h.u32(42)), nil, true
	case op == scsiSyncCache16:
		return a.Sync, nil, true
	}
	return 0, nil, h[1]&7 == 2 // an ordered command waits for those before it
}
