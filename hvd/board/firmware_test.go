package board

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/virtiotest"
)

const (
	testFlash = 1 << 20
	chipBase  = mem.HighBase - testFlash
	// The items of the files, in the order of their names.
	itemDisplay, itemText = 0x20, 0x21
)

// newPC is a board with firmware. change may be nil.
func newPC(t testing.TB, change func(*Config)) (*Board, *mem.Memory) {
	t.Helper()
	m, err := mem.NewWithFlash(memSize, testFlash)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	cfg := testConfig
	cfg.Firmware = []chipset.FirmwareFile{{Name: "etc/text", Data: []byte("first, second")}}
	if change != nil {
		change(&cfg)
	}
	b, err := New(cfg, m)
	if err != nil {
		t.Fatal(err)
	}
	return b, m
}

// moved is what another host makes of a board's state and memory.
func moved(t *testing.T, b *Board) (*Board, *mem.Memory) {
	t.Helper()
	state, err := b.State()
	if err != nil {
		t.Fatal(err)
	}
	c, m := newPC(t, nil)
	copy(m.Bytes(), b.mem.Bytes())
	binaryState(t, b)
	if err := c.Restore(state); err != nil {
		t.Fatal(err)
	}
	return c, m
}

// TestOwnFirmware has firmware read a file in two parts, on two hosts. Machines without firmware have nothing there.
func TestOwnFirmware(t *testing.T) {
	read := func(b *Board, n int) (out []byte) {
		for range n {
			out = append(out, byte(b.PortIn(chipset.FirmwareData, 1)))
		}
		return out
	}
	b, _ := newPC(t, nil)
	b.PortOut(chipset.FirmwareSelector, 2, itemText)
	first := read(b, 6)
	b, _ = moved(t, b)
	if got := append(first, read(b, 8)...); !bytes.Equal(got, []byte("first, second\x00")) {
		t.Errorf("%q", got)
	}
	if id := readConfig(b, 1, 0, 4); id != 0x70008086 {
		t.Errorf("the ISA bridge is %#x", id)
	}

	without, _ := newBoard(t)
	without.PortOut(chipset.FirmwareSelector, 2, 0)
	if got, id := read(without, 4), readConfig(without, 1, 0, 4); !bytes.Equal(got, []byte{0xff, 0xff, 0xff, 0xff}) || id != 0xffffffff {
		t.Errorf("without firmware: %q, and slot 1 is %#x", got, id)
	}
	if without.HasScreen() || without.WriteClock(MSRSystemTime, 0x1001) || without.MMIORead(chipset.IOAPICBase, 4) != 0xffffffff {
		t.Error("a machine without firmware has parts of one with it")
	}
}

// transfer has the firmware's configuration copy data from or to an item, and says whether it has.
func transfer(b *Board, item, control uint32, data []byte) bool {
	const ask, buffer = 0x3000, 0x4000
	be := binary.BigEndian
	_ = b.mem.Write(buffer, data)
	_ = b.mem.Write(ask, be.AppendUint64(be.AppendUint32(be.AppendUint32(nil, item<<16|8|control), uint32(len(data))), buffer))
	b.PortOut(chipset.FirmwareDMAHigh, 4, 0)
	b.PortOut(chipset.FirmwareDMALow, 4, binary.LittleEndian.Uint32(be.AppendUint32(nil, ask)))
	_ = b.mem.Read(buffer, data)
	outcome, _ := b.mem.Uint32(ask)
	return outcome == 0
}

// display sets the display up as edk2's QemuRamfbDxe does.
func display(b *Board, addr uint64, width, height uint32) bool {
	text := binary.BigEndian.AppendUint64(nil, addr)
	for _, v := range []uint32{0x34325258, 0, width, height, 4 * width} {
		text = binary.BigEndian.AppendUint32(text, v)
	}
	return transfer(b, itemDisplay, 16, text)
}

func TestTransfers(t *testing.T) {
	b, _ := newPC(t, nil)
	if got := bytes.Repeat([]byte{1}, 15); !transfer(b, itemText, 2, got) || string(got) != "first, second\x00\x00" {
		t.Errorf("read %q", got)
	}
	if transfer(b, itemText, 16, []byte("other")) || transfer(b, itemDisplay, 16, make([]byte, 29)) {
		t.Error("the guest wrote to a file that it can only read, or behind the end of one")
	}
}

// TestPicture: the picture is the guest's memory, on the other host as well.
func TestPicture(t *testing.T) {
	b, m := newPC(t, nil)
	if p := b.Picture(); p.Width != 0 || !display(b, 0x100000, 320, 200) {
		t.Fatalf("%+v", p.Picture)
	}
	_ = m.Write(0x100000+4*320*199, []byte("last"))
	other, _ := moved(t, b)
	for _, p := range []Picture{b.Picture(), other.Picture()} {
		if p.Width != 320 || p.Height != 200 || string(p.Pixels[199*p.Stride:][:4]) != "last" {
			t.Errorf("%+v", p.Picture)
		}
	}
	for _, size := range [][2]uint32{{1024, 768}, {0, 10}, {1 << 31, 1}} { // the first one leaves memory
		if display(b, 0x100000, size[0], size[1]); b.Picture().Width != 0 || b.Picture().Pixels != nil {
			t.Errorf("a picture of %v is shown", size)
		}
	}
}

// TestVariables does what edk2 does: it finds out that the chip is one, erases a block, and programs bytes. The effects keep a copy equal to it.
func TestVariables(t *testing.T) {
	b, m := newPC(t, nil)
	_ = m.Program(0, []byte{0x8d})
	copied := b.Variables()
	write := func(at uint64, bytes ...uint64) {
		for _, v := range bytes {
			b.MMIOWrite(chipBase+at, 1, v)
		}
		for _, e := range b.TakeEffects() {
			e.Program(copied)
		}
	}
	cell := func(at uint64) byte { v, _ := b.mem.View(chipBase+at, 1); return v[0] }
	write(0, 0x50)
	first := cell(0)
	write(0, 0x70)
	b, _ = moved(t, b)
	if first != 0x8d || cell(0) != 0 || b.Variables()[0] != 0x8d {
		t.Fatalf("edk2 would take the chip for ROM or RAM: %#x, then %#x", first, cell(0))
	}
	if write(0, 0x10, 0x8d, 0x70); cell(0)&0x10 != 0 {
		t.Error("the chip says that it can't be written")
	}
	write(0, 0xff)
	write(0x1010, 0x20, 0xd0)
	write(0x1001, 0x10, 0x70) // data that looks like a command
	write(0x1002, 0x10, 0xff)
	write(0x1003, 0x10, 0x20, 0xff)
	write(VariableBytes, 0x10, 0x55, 0xff) // the code
	got := b.Variables()
	if got[0] != 0x8d || !bytes.Equal(got[0xfff:0x1005], []byte{0, 0xff, 0x70, 0xff, 0x20, 0xff}) || got[0x1fff] != 0xff || got[0x2000] != 0 || cell(VariableBytes) != 0 {
		t.Errorf("the chip has %x, and %x", got[0], got[0xfff:0x1005])
	}
	if !bytes.Equal(copied, got) {
		t.Error("the effects don't tell all changes")
	}
}

// route has a pin of the I/O APIC interrupt with a vector, and the bits of its entry.
func route(b *Board, pin int, entry uint64) {
	b.MMIOWrite(chipset.IOAPICBase, 4, uint64(0x10+2*pin))
	b.MMIOWrite(chipset.IOAPICBase+0x10, 4, entry)
}

func TestIOAPICHasTheTimer(t *testing.T) {
	b, _ := newPC(t, nil)
	enableAPIC(b)
	for _, o := range [][2]uint32{{0x43, 0x34}, {0x40, 0}, {0x40, 0x10}} {
		b.PortOut(uint16(o[0]), 1, o[1])
	}
	if _, armed := b.Deadline(); armed {
		t.Error("a timer is due that nothing hears")
	}
	route(b, PinPIT, 0x30)
	for range 2 {
		at, _ := b.Deadline()
		if b.Advance(at); !b.Pending() || b.Ack() != 0x30 {
			t.Fatal("no tick")
		}
		b.MMIOWrite(0xfee000b0, 4, 0)
	}
}

// TestLevelNeedsAnExit: an interrupt whose pin is still driven comes again at its EOI, so the guest isn't offered one without an exit.
func TestLevelNeedsAnExit(t *testing.T) {
	b, m := newPC(t, nil)
	enableAPIC(b)
	b.SetEOIFlag(0x5001)
	route(b, 9, 0x8040)
	b.PortOut(chipset.PM1Event+2, 2, 1<<8)
	b.PowerButton()
	for range 2 {
		if !b.Pending() || b.Ack() != 0x40 {
			t.Fatal("the power button doesn't interrupt")
		}
		if b.OfferEOI(true, false); m.Bytes()[0x5000] != 0 {
			t.Error("an EOI without an exit is offered")
		}
		b.MMIOWrite(0xfee000b0, 4, 0)
	}
}

func TestSlotsHaveTheirPins(t *testing.T) {
	b, m := newPC(t, nil)
	enableAPIC(b)
	route(b, SlotPin(slotRandom), 0x8050)
	if len(random(t, b, m)) == 0 || !b.Pending() || b.Ack() != 0x50 {
		t.Error("no interrupt")
	}
}

// random brings the entropy device up anew, and asks it.
func random(t *testing.T, b *Board, m *mem.Memory) []byte {
	t.Helper()
	b.MMIOWrite(memBase+slotRandom*virtio.MemSize+0x14, 1, 0)
	clear(m.Bytes()[0x20000:0x30000])
	ring := virtiotest.NewRing(t, m, 0x20000, 8)
	virtiotest.Start(t, slotFunction(b, slotRandom), virtio.FeatureVersion1, 0x60, ring)
	ring.Add(nil, []virtio.Segment{{Addr: 0x30000, Len: 1000}})
	b.PortOut(ioBase+slotRandom*virtio.IOSize, 2, 0)
	used := ring.Used()
	if len(used) != 1 {
		t.Fatalf("%d answers", len(used))
	}
	return bytes.Clone(m.Bytes()[0x30000:][:used[0].Len])
}

// TestRandom: both copies get the same bytes, no bytes come twice, and another boot gets others.
func TestRandom(t *testing.T) {
	b, m := newPC(t, func(c *Config) { c.Seed[0] = 1 })
	first := random(t, b, m)
	other, otherMemory := moved(t, b)
	second := random(t, b, m)
	again, againMemory := newPC(t, func(c *Config) { c.Seed[0] = 2 })
	if len(first) != 256 || bytes.Equal(first, second) || !bytes.Equal(second, random(t, other, otherMemory)) || bytes.Equal(first, random(t, again, againMemory)) {
		t.Errorf("%x, then %x", first, second)
	}
}

// fromPS2 is all that the 8042 has for the guest.
func fromPS2(b *Board) (out []byte) {
	for b.PortIn(chipset.KBDCommand, 1)&1 == 1 {
		out = append(out, byte(b.PortIn(chipset.I8042Data, 1)))
	}
	return out
}

// TestKeysAndMouse: a key interrupts. Without a driver for the tablet the mouse moves by pixels. What was held on one host is let go on the other.
func TestKeysAndMouse(t *testing.T) {
	b, _ := newPC(t, nil)
	enableAPIC(b)
	display(b, 0x100000, 320, 200)
	for _, o := range [][2]uint32{{0x64, 0x60}, {0x60, 0x47}, {0x60, 0xf4}, {0x64, 0xd4}, {0x60, 0xf4}} {
		b.PortOut(uint16(o[0]), 1, o[1])
		fromPS2(b)
	}
	route(b, 1, 0x31)
	if b.Key(0x1e, true); !b.Pending() || b.Ack() != 0x31 || !bytes.Equal(fromPS2(b), []byte{0x1e}) {
		t.Error("the key didn't come")
	}
	b.Point(MaxPoint/4+1, 0, 1)
	if got := fromPS2(b); !bytes.Equal(got, []byte{0x09, 80, 0}) {
		t.Errorf("the mouse says %x", got)
	}
	b, _ = moved(t, b)
	b.Key(0, false)
	if got := fromPS2(b); !bytes.Equal(got, []byte{0x9e, 0x08, 0, 0}) {
		t.Errorf("letting go of all: %x", got)
	}
}

func TestKernel(t *testing.T) {
	b, _ := newPC(t, nil)
	if b.SetEOIFlag(0); b.KernelIsNew() {
		t.Error("a kernel that leaves is new")
	}
	for i, state := range []string{"unknown", "steady"} { // the second one by kexec
		b.SetEOIFlag(0x5001)
		var m *mem.Memory
		if b, m = moved(t, b); !b.KernelIsNew() {
			t.Fatal("no patch is due")
		}
		patch, _ := json.Marshal(Patch{State: state, Writes: []Write{{Addr: 0x6000, Data: []byte(state)}}})
		if err := b.PatchKernel(patch); err != nil || b.Kernel() != (Kernel{Count: i + 1, State: state}) || !bytes.HasPrefix(m.Bytes()[0x6000:], []byte(state)) {
			t.Errorf("%+v, %v", b.Kernel(), err)
		}
	}
	if b.PatchKernel([]byte(`{"writes":[{"addr":4294967295,"data":"AA=="}]}`)) == nil || b.PatchKernel([]byte("{")) == nil {
		t.Error("a wrong patch was taken")
	}
	b, _ = newPC(t, func(c *Config) { c.Untouched = true })
	b, _ = moved(t, b)
	if b.SetEOIFlag(0x5001); b.KernelIsNew() {
		t.Error("a kernel that is to stay untouched gets a patch")
	}
}

// TestKVMClock computes as Linux does (arch/x86/kernel/pvclock.c).
func TestKVMClock(t *testing.T) {
	b, m := newPC(t, nil)
	b.WriteClock(MSRSystemTime, 0x5001)
	b.WriteClock(MSRWallClock, 0x6000)
	c, le := m.Bytes()[0x5000:], binary.LittleEndian
	khz := uint64(1e6) << 32 / uint64(le.Uint32(c[24:])) >> c[28]
	if le.Uint32(c)%2 != 0 || le.Uint64(c[8:]) != 0 || le.Uint64(c[16:]) != 0 || khz != 1e6 || c[29] != 1 {
		t.Errorf("%d kHz by %x", khz, c[:32])
	}
	if s := le.Uint32(m.Bytes()[0x6004:]); int64(s) != testConfig.Wall.Unix() {
		t.Errorf("second %d", s)
	}
}

// TestHostilePC lets a guest write anything to the devices of a PC, and moves it to another host now and then. It goes on alike on both.
func TestHostilePC(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	b, m := newPC(t, nil)
	for round := range 20 {
		other, otherMemory := moved(t, b)
		for range 2000 {
			op, x, v := r.IntN(8), r.Uint64(), r.Uint64()
			if got, want := hostile(other, op, x, v), hostile(b, op, x, v); got != want {
				t.Fatalf("round %d: %s, and on the other host %s", round, want, got)
			}
		}
		compare(t, fmt.Sprint("round ", round), b, other, m, otherMemory)
	}
}

// hostile does one thing to a board, and says what came of it.
func hostile(b *Board, op int, x, v uint64) string {
	ports := []uint16{0x60, 0x64, 0x510, 0x511, 0x514, 0x518}
	var answer uint64
	switch op {
	case 0:
		answer = uint64(b.PortIn(ports[x%6], 1))
	case 1:
		b.PortOut(ports[x%6], 1<<(x>>8%3), uint32(v))
	case 2:
		b.MMIOWrite(chipset.IOAPICBase+x%5*0x10, 4, v&(1<<(x>>8%33)-1))
		answer = b.MMIORead(chipset.IOAPICBase+0x10, 4)
	case 3:
		b.MMIOWrite(chipBase+x%testFlash, 1, []uint64{0x10, 0x20, 0xd0, 0x50, 0x70, 0xff}[v%6])
	case 4:
		transfer(b, uint32(x%0x24), uint32(x>>8%32), binary.BigEndian.AppendUint64(make([]byte, x>>16%24), v))
	case 5:
		b.Key(uint8(x), v&1 == 0)
	case 6:
		b.Point(uint16(x), uint16(x>>16), uint8(v))
	case 7:
		enableAPIC(b)
		answer = uint64(b.Ack())
		b.MMIOWrite(0xfee000b0, 4, 0)
	}
	return fmt.Sprint(answer, len(b.TakeEffects()), b.Picture().Picture)
}
