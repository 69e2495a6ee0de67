package vm

import (
	"context"
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/trapset"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// levelVerdict is what a program for x86-64-v3 says: that it runs, or the refusal of Go's runtime or of glibc.
var levelVerdict = regexp.MustCompile(`(x86-64-v3 runs)|v3 microarchitecture support|does not support x86-64-v3|ISA level is lower`)

// TestLevelThree boots a guest whose first program insists on x86-64-v3. It runs with that processor, and with no lesser one.
func TestLevelThree(t *testing.T) {
	sys := kvmtest.Open(t)
	img := boot.Image{Root: "root=/dev/ram0"}
	var err error
	if img.Initrd, err = os.ReadFile("/level3.initrd"); err != nil {
		t.Skip("needs a host in Bochs (make vmx runs this test in one): ", err)
	}
	if img.Kernel, err = os.ReadFile(exerciseKernel); err != nil {
		t.Fatal(err)
	}
	host, err := sys.SupportedCPUID()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{vcpu.V2, vcpu.V3} {
		t.Run(name, func(t *testing.T) {
			processor, err := vcpu.Choose(name, host)
			if err != nil {
				t.Fatal(err)
			}
			m, err := machine.New(sys, machine.Config{
				MemoryBytes: exerciseMemory, Processor: processor, Traps: trapset.Initial,
				Board: board.Config{MAC: guestMAC, CID: 3, Wall: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)},
			})
			if err != nil {
				t.Fatal(err)
			}
			defer m.Close()
			entry, err := boot.Load(m.Memory, &img, boot.Options{Quiet: !*loud})
			if err == nil {
				err = m.Boot(entry)
			}
			if err != nil {
				t.Fatal(err)
			}
			console := runUntil(t, m, levelVerdict)
			t.Log(console)
			if said := levelVerdict.FindStringSubmatch(console); said == nil || (said[1] != "") != (name == vcpu.V3) {
				t.Errorf("the program says %q", said)
			}
		})
	}
}

// runUntil runs a guest until its console matches, or the guest ends, and returns the console's end.
func runUntil(t *testing.T, m *machine.Machine, says *regexp.Regexp) string {
	ctx, cancel := context.WithCancel(t.Context())
	var rim listener
	go func() {
		defer cancel()
		for look := time.Tick(10 * time.Millisecond); ctx.Err() == nil && !says.MatchString(rim.tail()); {
			<-look
		}
	}()
	t.Log("the guest has ended: ", New(m, &rim, tcgConfig()).Live(ctx))
	cancel()
	return rim.tail()
}
