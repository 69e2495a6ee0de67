package qemu

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/duet-ft/duet/image/progress"
)

// NativeHotPlug, in Config.Extra, leaves the slots to the kernel's PCIe driver, as most servers do.
// Without it they are ACPI's.
var NativeHotPlug = []string{"-global", "ICH9-LPC.acpi-pci-hotplug-with-bridge-support=off"}

// Slot is a PCIe root port that takes one device while the machine runs. Slots count from 0 to 6.
type Slot int

const (
	// slotEvery is the pause between two looks at a device or slot that the kernel is to give up.
	slotEvery = time.Second
	// firstSlotDevice is on the root bus, above the numbers that QEMU gives out by itself.
	firstSlotDevice = 0x18

	// The ports and registers are those of the PCI Express Base Specification.
	configAddress, configData = 0xcf8, 0xcfc
	configEnable              = 1 << 31
	expressCapability         = 0x54 // in QEMU's root port
	expressID                 = 0x10
	slotControl               = expressCapability + 0x18
	powerAndIndicatorOff      = 0x0700
)

// Bus is what a device in the slot names as its bus.
func (s Slot) Bus() string { return fmt.Sprint("slot", int(s)) }

// Arguments, in Config.Extra, give a machine the slot.
func (s Slot) Arguments() []string {
	return []string{"-device", fmt.Sprintf("pcie-root-port,id=%s,chassis=2,slot=%d,addr=%x", s.Bus(), int(s), firstSlotDevice+int(s))}
}

// Eject removes the device of that name, and returns when the kernel has let go of it.
func (m *Machine) Eject(ctx context.Context, id string) error {
	if err := m.Query(ctx, "device_del", map[string]any{"id": id}, nil); err != nil {
		return err
	}
	type device struct{ Name string }
	return progress.Until(ctx, slotEvery, m.Watch, "the kernel to let go of "+id, func(ctx context.Context) (bool, string) {
		var devices []device
		if err := m.Query(ctx, "qom-list", map[string]any{"path": "/machine/peripheral"}, &devices); err != nil {
			return false, err.Error()
		}
		return !slices.Contains(devices, device{id}), "QEMU still has it"
	})
}

// Yank takes the device out of a slot without warning, as a hand does. It needs NativeHotPlug.
//
// QEMU's device_del only asks the kernel to let go of the device. But QEMU removes it at once when
// the slot's power goes off, so Yank switches that off and on behind the kernel's back.
func (m *Machine) Yank(ctx context.Context, s Slot) error {
	return m.atSlotControl(ctx, s, func(p *ports, control uint32) {
		p.out('h', configData, control|powerAndIndicatorOff)
		p.out('h', configData, control)
	})
}

// WaitFree waits until the kernel has switched an empty slot off, which takes it a second after
// Yank. QEMU would remove a device that came earlier.
func (m *Machine) WaitFree(ctx context.Context, s Slot) error {
	return progress.Until(ctx, slotEvery, m.Watch, "the kernel to switch "+s.Bus()+" off", func(ctx context.Context) (bool, string) {
		var control uint32
		err := m.atSlotControl(ctx, s, func(_ *ports, now uint32) { control = now })
		return err == nil && control&powerAndIndicatorOff == powerAndIndicatorOff, fmt.Sprintf("its control is %#x, %v", control, err)
	})
}

// atSlotControl calls do with the value of a slot's control register, which configData leads to.
func (m *Machine) atSlotControl(ctx context.Context, s Slot, do func(p *ports, control uint32)) error {
	// The kernel uses the same two ports, and may be between its accesses to them. So it is stopped,
	// and gets its address back, also if ctx ends meanwhile.
	ctx = context.WithoutCancel(ctx)
	if err := m.Stop(ctx); err != nil {
		return err
	}
	p := ports{ctx: ctx, m: m}
	kernels := p.in(configAddress)
	device := uint32(configEnable | (firstSlotDevice+s)<<11)
	p.out('w', configAddress, device|expressCapability)
	id := uint8(p.in(configData))
	if p.err == nil && id != expressID {
		p.err = fmt.Errorf("%s has capability %#x in the place of PCI Express", s.Bus(), id)
	}
	p.out('w', configAddress, device|slotControl)
	do(&p, p.in(configData)&0xffff)
	p.out('w', configAddress, kernels)
	return errors.Join(p.err, m.Cont(ctx))
}

// ports reaches a machine's I/O ports through QEMU's monitor, and does nothing after an error.
type ports struct {
	ctx context.Context
	m   *Machine
	err error
}

func (p *ports) monitor(format string, args ...any) (said string) {
	if p.err == nil {
		p.err = p.m.Query(p.ctx, "human-monitor-command", map[string]any{"command-line": fmt.Sprintf(format, args...)}, &said)
	}
	return strings.TrimSpace(said)
}

// in reads 32 bits.
func (p *ports) in(port int) uint32 {
	said := p.monitor("i /w %#x", port)
	_, number, _ := strings.Cut(said, " = ")
	value, err := strconv.ParseUint(number, 0, 32)
	if p.err == nil && err != nil {
		p.err = fmt.Errorf("QEMU doesn't read port %#x: %s", port, said)
	}
	return uint32(value)
}

// out writes 32 bits if size is 'w', and 16 if it is 'h'.
func (p *ports) out(size rune, port int, value uint32) {
	said := p.monitor("o /%c %#x %#x", size, port, value)
	if said != "" {
		p.err = fmt.Errorf("QEMU doesn't write port %#x: %s", port, said)
	}
}
