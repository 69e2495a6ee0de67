package board

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/agentport"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/virtiotest"
)

const controlRx, controlTx, portRx, portTx = 2, 3, 4, 5

// portDriver drives the agent port as Linux's virtio_console does.
type portDriver struct {
	*testing.T
	b       *Board
	m       *mem.Memory
	rings   []*virtiotest.Ring
	buffers map[[2]int]uint64 // by queue and head
	next    uint64
}

func startPort(t *testing.T, cpus int) *portDriver {
	_, m := newBoard(t)
	b, err := New(Config{CID: 3, Offloads: true, CPUs: cpus}, m)
	if err != nil {
		t.Fatal(err)
	}
	d := &portDriver{T: t, b: b, m: m, buffers: map[[2]int]uint64{}}
	for q := range uint64(6) {
		d.rings = append(d.rings, virtiotest.NewRing(t, m, 0x10000+q*0x4000, 256))
	}
	enableAPIC(b)
	writeConfig(b, slotAgent, 0x42, 2, 0x8000)
	virtiotest.Start(t, slotFunction(b, slotAgent), virtio.FeatureVersion1|virtio.FeatureEventIdx|1<<1, 0x60, d.rings...)
	return d
}

// add adds a buffer of the driver's bytes, or for size of the device's. It notifies only if asked to.
func (d *portDriver) add(q int, p []byte, size int) {
	d.next++
	buffer := []virtio.Segment{{Addr: 0x40000 + d.next%1024*256, Len: uint32(len(p) + size)}}
	if err := d.m.Write(buffer[0].Addr, p); err != nil {
		d.Fatal(err)
	}
	readable, writable := buffer, buffer[:0]
	if size > 0 {
		readable, writable = writable, readable
	}
	head, notify := d.rings[q].Add(readable, writable)
	if d.buffers[[2]int{q, int(head)}] = buffer[0].Addr; notify {
		d.b.PortOut(ioBase+slotAgent*virtio.IOSize+2*uint16(q), 2, 0)
		d.b.Poll()
	}
}

func (d *portDriver) send(q int, p []byte) {
	d.Helper()
	if d.add(q, p, 0); len(d.rings[q].Used()) != 1 {
		d.Fatalf("queue %d: Linux would spin for ever", q)
	}
}

func (d *portDriver) take(q int) (all []string) {
	for _, e := range d.rings[q].Used() {
		p, _ := d.m.View(d.buffers[[2]int{q, int(e.Head)}], uint64(e.Len))
		all = append(all, string(p))
	}
	return all
}

func control(id uint32, event, value uint16) []byte {
	le := binary.LittleEndian
	return le.AppendUint16(le.AppendUint16(le.AppendUint32(nil, id), event), value)
}

func (d *portDriver) effects(want ...EffectKind) (data string) {
	d.Helper()
	var got []EffectKind
	for _, x := range d.b.TakeEffects() {
		got, data = append(got, x.Kind), data+string(x.Data)
	}
	if !slices.Equal(got, want) {
		d.Errorf("effects %v, want %v", got, want)
	}
	return data
}

// failOver continues on a board that was restored from the state.
func (d *portDriver) failOver() {
	state := stateOf(d.T, d.b)
	binaryState(d.T, d.b)
	b, err := New(d.b.cfg, d.m)
	if err == nil {
		err = b.Restore(state)
	}
	if err != nil || !bytes.Equal(stateOf(d.T, b), state) {
		d.Fatalf("the state isn't restored: %v", err)
	}
	b.Rescan()
	d.b = b
}

func TestAgentPort(t *testing.T) {
	for _, cpus := range []int{0, 2} {
		d := startPort(t, cpus)
		if id, ports := readConfig(d.b, slotAgent, 0, 4), slotFunction(d.b, slotAgent).ReadMem(0x2004, 4); id != 0x1043_1af4 || ports != 2 {
			t.Errorf("device %#x with %d ports", id, ports)
		}
		d.add(controlRx, nil, 256)
		d.send(controlTx, control(1<<32-1, 0, 1))
		d.send(controlTx, control(1, 3, 1))
		d.failOver() // two messages wait for buffers
		for range 4 {
			d.add(controlRx, nil, 256)
		}
		want := []string{string(control(1, 1, 1)), string(control(1, 7, 1)) + "org.qemu.guest_agent.0", string(control(1, 6, 1))}
		if got := d.take(controlRx); !slices.Equal(got, want) { // and no CONSOLE_PORT
			t.Errorf("control messages %q", got)
		}
		d.add(portRx, nil, 4)
		d.b.AgentReceive([]byte("nobody listens"), false)
		d.send(controlTx, control(1, 6, 1))
		d.effects(AgentOpened)

		d.b.AgentReceive([]byte("freeze"), true)
		d.b.AgentReceive(make([]byte, agentport.MaxQueued), true)
		d.failOver() // half a request waits
		d.add(portRx, nil, 4)
		d.add(portRx, nil, 4)
		if open, frozen := d.b.AgentPort(); !open || !frozen || !slices.Equal(d.take(portRx), []string{"free", "ze"}) {
			t.Errorf("open: %t, frozen: %t, or the guest has other bytes", open, frozen)
		}
		d.send(portTx, []byte("reply"))
		d.send(1, []byte("port 0"))
		if got := d.effects(AgentData); got != "reply" {
			t.Errorf("output %q", got)
		}
		slotFunction(d.b, slotAgent).WriteMem(0x14, 1, 0)
		d.effects(AgentClosed)
		if open, frozen := d.b.AgentPort(); open || !frozen {
			t.Errorf("after a reset, open: %t, frozen: %t", open, frozen)
		}
	}
}

func TestIdleAgentPortMakesNoExits(t *testing.T) {
	d := startPort(t, 0)
	for range 256 {
		d.add(controlRx, nil, 256)
		d.add(portRx, nil, 256)
	}
	_, armed := d.b.Deadline()
	if n := d.rings[controlRx].Notified + d.rings[portRx].Notified; n != 0 || armed || d.b.Pending() || len(d.b.Unheard(nil)) != 0 {
		t.Errorf("%d notifications, timer: %t, interrupt: %t", n, armed, d.b.Pending())
	}
	d.send(controlTx, control(1, 6, 1))
	for d.b.Pending() {
		d.b.Ack()
		d.b.MMIOWrite(0xfee000b0, 4, 0)
	}
	if d.b.AgentReceive([]byte("ping"), false); !d.b.Pending() || d.b.Ack() != 0x60+portRx+1 {
		t.Error("a request makes no interrupt")
	}
}

func TestAgentPortTakesAnyMessages(t *testing.T) {
	r, d := rand.New(rand.NewPCG(1, 2)), startPort(t, 0)
	for i := range 3000 {
		message := append(control(r.Uint32N(3), uint16(r.IntN(9)), uint16(r.IntN(3))), 0)
		d.send(controlTx, message[:1+r.IntN(9)])
		d.b.AgentReceive(make([]byte, r.IntN(1000)), false)
		if d.b.TakeEffects(); i%100 == 0 {
			d.failOver() // which checks the bounds
		}
	}
}

// With all disks and NICs, the port takes no other device's place, and older machines lack it.
func TestAgentPortMovesNoDevice(t *testing.T) {
	var ids [2][32]uint32
	for i := range ids {
		b, _ := newPC(t, func(c *Config) {
			c.Disks, c.NICs, c.Offloads = slices.Repeat([]Disk{{Sectors: 8}}, MaxDisks), make([]NIC, MaxNICs), i == 1
		})
		for slot := range ids[i] {
			ids[i][slot] = readConfig(b, slot, 0, 4)
		}
	}
	if !slices.Equal(ids[0][:slotAgent], ids[1][:slotAgent]) || slices.Index(ids[0][:], 1<<32-1) != slotAgent || ids[1][slotAgent] != 0x1043_1af4 {
		t.Errorf("devices %x, and before %x", ids[1], ids[0])
	}
}
