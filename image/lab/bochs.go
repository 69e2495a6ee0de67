package lab

import (
	"context"
	"fmt"
	"os"

	"github.com/duet-ft/duet/image/lab/bochs"
)

// bootInBochs is Boot for a host with HostConfig.Bochs. h.mu is held.
func (h *Host) bootInBochs() error {
	ctx := context.Background() // the lab's Close ends it
	files, err := bochs.Fetch(ctx, func(string) {})
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(h.dir, "bochs-")
	if err != nil {
		return err
	}
	console, err := os.OpenFile(h.ConsoleLog(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	m, err := bochs.Start(ctx, bochs.Config{
		Name: "host " + h.cfg.Name, Files: files, Dir: dir, Processor: h.cfg.Bochs, MemoryMiB: h.cfg.MemoryMiB, Disks: []string{h.disk},
		Kernel: h.lab.kernel, Cmdline: h.lab.Image.Cmdline + " quiet mitigations=off " + h.cfg.Cmdline, Console: console,
		NIC: &bochs.NIC{MAC: MAC(h.cfg.Number), Socket: h.Port.Path()},
	})
	if err != nil {
		console.Close()
		return fmt.Errorf("host %s: %w", h.cfg.Name, err)
	}
	go func() {
		<-m.Done()
		console.Close()
	}()
	h.emulator = m
	return nil
}
