package lab

import (
	"context"
	"fmt"
	"strings"

	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/lab/qemu"
)

// Plug plugs in or pulls the cable of the host's NIC number nic; 0 is the management network's.
// Unlike with a port that is cut, the host sees the carrier go.
func (h *Host) Plug(ctx context.Context, nic int, in bool) error {
	if nic == 0 {
		h.Port.SetLink(in)
	}
	if m := h.Native(); m != nil {
		return m.Do(map[bool]string{true: native.Plug, false: native.Unplug}[in], nic)
	}
	return h.withMachine(ctx, func(m *qemu.Machine, ctx context.Context) error {
		return m.Query(ctx, "set_link", map[string]any{"name": fmt.Sprintf("net%d", nic), "up": in}, nil)
	})
}

// PCIePort, as HostConfig.Extra, gives a host the device that PCIeError needs.
var PCIePort = []string{"-device", "pcie-root-port,id=failing,chassis=1"}

// PCIeError has that device report an uncorrected error that isn't fatal.
func (h *Host) PCIeError(ctx context.Context) error {
	if m := h.Native(); m != nil {
		return m.Do(native.PCIeError)
	}
	return h.withMachine(ctx, func(m *qemu.Machine, ctx context.Context) error {
		var said string
		err := m.Query(ctx, "human-monitor-command", map[string]any{"command-line": "pcie_aer_inject_error failing POISON_TLP"}, &said)
		if err == nil && !strings.HasPrefix(said, "OK") {
			err = fmt.Errorf("QEMU injects no PCIe error: %s", strings.TrimSpace(said))
		}
		return err
	})
}
