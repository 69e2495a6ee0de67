package pairlab

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/duet-ft/duet/appliance/agent/wire"
	"github.com/duet-ft/duet/image/internal/modelguest"
)

// Native reports whether the hosts are native ones; see Config.Native.
func (p *Pair) Native() bool { return p.cfg.Native != "" }

// modelled reports whether the guests are the model guest.
func (c Config) modelled() bool { return c.Native != "" && !c.KVM }

// Profile is Config.Profile, or the zero value.
func (p *Pair) Profile() modelguest.Profile { return *cmp.Or(p.cfg.Profile, &modelguest.Profile{}) }

// SetLoad tells a model guest what to do beside serving.
func (p *Pair) SetLoad(ctx context.Context, l modelguest.Load) error {
	return p.ask(ctx, l.Command(), "+OK")
}

// modelAgent is Agent for the model guest, which answers by its network.
func (p *Pair) modelAgent(ctx context.Context, command string, args, out any) error {
	info, isInfo := out.(*wire.Info)
	switch {
	case command == wire.Information && isInfo:
		answer, err := p.command(ctx, "INFO")
		if err != nil {
			return err
		}
		var uptime time.Duration
		if _, err := fmt.Sscanf(answer, "+%s %d", &info.BootID, &uptime); err != nil {
			return fmt.Errorf("the guest says %q", answer)
		}
		info.Uptime = uptime.Seconds()
		return nil
	case command == wire.Shutdown && args == wire.ShutdownArguments{Mode: wire.Reboot}:
		return p.ask(ctx, "REBOOT", "+OK")
	case command == wire.Shutdown:
		return p.ask(ctx, "POWEROFF", "+OK")
	}
	return fmt.Errorf("the model guest doesn't know %s", command)
}

// powerCable shows a native host's partner by the carrier of the direct cable whether the host has
// power.
func (p *Pair) powerCable(name string, on bool) error {
	if peer := p.hosts[peerOf(name)]; p.Native() && peer.Off() == nil {
		return peer.Plug(context.Background(), DirectNIC, on)
	}
	return nil
}
