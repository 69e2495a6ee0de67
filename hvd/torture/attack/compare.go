package attack

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
)

// outcome is all there is to compare of an execution.
type outcome struct {
	log      []byte
	steps    []machine.Step
	console  string
	state    string
	memory   []byte
	position uint64
	traps    uint64
	resyncs  int
	points   int
	attacks  int
	walked   uint64 // instructions
	logged   int    // bytes, of several
}

// trace notes an exit. RF depends on exits of the host.
func (o *outcome) trace(s machine.Step) {
	s.Regs.RFLAGS &^= 1 << 16
	o.steps = append(o.steps, s)
}

func (o *outcome) finish(m *machine.Machine) error {
	s, err := m.Snapshot()
	if err != nil {
		return err
	}
	o.state = fmt.Sprintf("%d %x %t %+v %x %s", s.Position, s.Fingerprint, s.Halted, s.Counters, s.CPU, s.Board)
	o.memory = bytes.Clone(m.Memory.Bytes())
	o.position, o.traps = s.Position, s.Counters.Traps
	return nil
}

// compare says what differs between a recording and its replay, which has ended with err. It is nil if nothing does.
func compare(want, got *outcome, err error) error {
	var exit error
	for i := range min(len(want.steps), len(got.steps)) {
		if want.steps[i] != got.steps[i] {
			exit = fmt.Errorf("recorded %+v\nreplayed %+v\nequal before:%s", want.steps[i], got.steps[i], lastOf(want.steps[:i]))
			break
		}
	}
	if err != nil {
		return errors.Join(err, exit)
	}
	differ := []error{exit}
	if got.state != want.state {
		differ = append(differ, fmt.Errorf("CPU or device state differs\n got %s\nwant %s", got.state, want.state))
	}
	for p := 0; p < len(want.memory); p += mem.PageSize {
		a, b := want.memory[p:p+mem.PageSize], got.memory[p:p+mem.PageSize]
		if bytes.Equal(a, b) {
			continue
		}
		for i := 0; i < len(a); i += 8 {
			if x, y := binary.LittleEndian.Uint64(a[i:]), binary.LittleEndian.Uint64(b[i:]); x != y {
				differ = append(differ, fmt.Errorf("memory differs at %#x: recorded %#x, replayed %#x", p+i, x, y))
				break
			}
		}
	}
	return errors.Join(differ...)
}

// lastOf tells the last few exits, each on a new line.
func lastOf(steps []machine.Step) string {
	var b strings.Builder
	for _, s := range steps[max(0, len(steps)-4):] {
		fmt.Fprintf(&b, "\n%+v", s)
	}
	return b.String()
}
