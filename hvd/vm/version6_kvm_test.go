package vm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/boot/ovmf"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// immuneGuest reads its processor's name and immunities. KVM offers these two on every host.
func immuneGuest(cpus int) (machine.Config, []reading) {
	const noPageSizeCheck, weaknesses = 1 << 6, 1<<2 | 1<<19
	made := probingConfig(cpus)
	made.Board.Indirect = true
	made.Processor = &vcpu.Processor{Features: []string{"arch_capabilities", "pschange_mc_no"}, Name: "Duet"}
	return made, []reading{
		has("the MSR's flag", 1<<29, 1<<29, cpuid(7), fromEDX),
		is("the MSR", noPageSizeCheck|weaknesses, rdmsr(kvm.MSRArchCapabilities)),
		is("a write to it", generalProtection, vectorOf(wrmsr(kvm.MSRArchCapabilities, 0))),
		is("the name", binary.LittleEndian.Uint32([]byte("Duet")), cpuid(0x80000002)),
	}
}

func TestVersionSixInLockstep(t *testing.T) {
	made, probes := immuneGuest(0)
	m, err := machine.New(kvmtest.Open(t), made)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if err := errors.Join(m.Boot(loadProbes(t, m.Memory, probes)), New(m, discard{}, tcgConfig()).Live(t.Context())); !errors.Is(err, ErrPowerOff) {
		t.Fatal(err)
	}
	checkProbes(t, m.Memory, probes)
}

func TestVersionSixWithCheckpoints(t *testing.T) {
	made, probes := immuneGuest(2)
	p := newSMPPair(t, made, 2, false, func(m *smp.Machine) error { return m.Boot(loadProbes(t, m.Memory, probes)) })
	if err := <-p.primary.Load().ended; !errors.Is(err, ErrPowerOff) {
		t.Fatal(err)
	}
	checkProbes(t, p.primary.Load().m.Memory, probes)
}

// TestVersionSixSMBIOS wants both kinds of firmware to publish the tables, and Linux to find them
// without firmware.
func TestVersionSixSMBIOS(t *testing.T) {
	made := guestConfig(t)
	made.MemoryBytes = exerciseMemory
	c := &boot.Computer{UUID: [16]byte{1}, RAM: made.MemoryBytes, CPUs: 1, CPUName: "the test's processor"}
	uefi, bios := made, made
	uefi.FlashBytes, uefi.Board.Firmware = boot.FlashBytes, boot.FirmwareFiles(c.RAM, c.UUID, nil)
	bios.FlashBytes, bios.Board.Firmware, bios.Board.BIOS = boot.BIOSFlashBytes, boot.BIOSFiles(1, c.RAM, c.UUID, nil), true
	for _, made := range []machine.Config{uefi, bios} {
		t.Run(fmt.Sprint("BIOS=", made.Board.BIOS), func(t *testing.T) {
			c.Describe(made.Board.Firmware)
			p := newSMPPair(t, made, 1, false, func(m *smp.Machine) error {
				if made.Board.BIOS {
					return loadBIOS(m.Memory)
				}
				chip, err := ovmf.Flash()
				return errors.Join(err, boot.LoadFirmware(m.Memory, chip, nil))
			})
			p.until("the tables", func() bool { return publishes(p.primary.Load().m.Memory.Bytes(), c.CPUName) })
		})
	}
	p := newSMPPair(t, made, 1, false, func(m *smp.Machine) error {
		kernel, errKernel := os.ReadFile(exerciseKernel)
		entry, err := boot.Load(m.Memory, &boot.Image{Kernel: kernel, Root: "root=/dev/ram0"}, boot.Options{CPUs: 1, Computer: c, Cmdline: "earlyprintk=serial"})
		if err = errors.Join(errKernel, err); err != nil {
			return err
		}
		return m.Boot(entry)
	})
	p.until("Linux's line", func() bool {
		p.world.mu.Lock()
		defer p.world.mu.Unlock()
		return bytes.Contains(p.world.console, []byte("DMI: Duet Virtual Machine"))
	})
}

// publishes reports whether memory has an entry point of SMBIOS whose tables contain a text.
func publishes(memory []byte, text string) bool {
	for at := 0; at+32 <= len(memory); at += 16 {
		if string(memory[at:at+4]) != "_SM_" {
			continue
		}
		size, from := int(binary.LittleEndian.Uint16(memory[at+22:])), int(binary.LittleEndian.Uint32(memory[at+24:]))
		if from+size <= len(memory) && bytes.Contains(memory[from:from+size], []byte(text)) {
			return true
		}
	}
	return false
}
