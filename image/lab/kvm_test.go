package lab

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/disk"
)

// TestHostOnKVM boots hosts with a QEMU that prints its arguments. Those for KVM boot a real kernel
// in make kvm-emulated.
func TestHostOnKVM(t *testing.T) {
	program := filepath.Join(t.TempDir(), "qemu-system-x86_64")
	if err := os.WriteFile(program, []byte("#!/bin/sh\necho \"$@\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", filepath.Dir(program))
	for _, kvm := range []bool{false, true} {
		l, err := New(t.TempDir(), &disk.Image{Kernel: program})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		h, err := l.NewHost(t.Context(), HostConfig{Name: "a", Number: 11, Empty: 1 << 20, KVM: kvm})
		if err == nil {
			err = h.Boot()
		}
		if err != nil {
			t.Fatal(err)
		}
		<-h.Machine().Done()
		args := strings.Join(h.Console().Lines(0), " ")
		for arg, want := range map[string]bool{
			"-accel kvm -cpu host": kvm, "-accel tcg": !kvm, "pclmulqdq=off": !kvm, "cx16=off": !kvm, "highres=off": !kvm,
		} {
			if strings.Contains(args, arg) != want {
				t.Errorf("KVM %v: want %q: %v, in %s", kvm, arg, want, args)
			}
		}
	}
}
