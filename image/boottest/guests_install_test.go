package boottest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/console"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/uefiguest"
)

// TestGuestInstalled installs Debian from a CD onto an empty disk, and takes the CD out. The new system has to start by the firmware's variable that its
// installer has made, and on the other host, which knows that variable only from the volume. Then it is protected, and its primary is killed.
func TestGuestInstalled(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 18})
	iso, empty := ownImage(t, uefiguest.InstallCD), filepath.Join(t.TempDir(), "empty")
	if err := errors.Join(os.WriteFile(empty, nil, 0o600), os.Truncate(empty, uefiguest.InstallMiB<<20)); err != nil {
		t.Fatal(err)
	}
	ctx, pair := startHosts(t, pairlab.Config{Images: imagesWith(t, empty), Define: func(d *volume.Definition) { d.Boot = volume.BootFirmware }})
	p, host := &trial{ctx: ctx, pair: pair}, pairlab.Names[1]
	duet := p.command(t, host)
	duet("vm", "cd", pairlab.Guest, iso)
	p.startUnprotected(t, host)
	p.installs(t, host)
	duet("vm", "cd", pairlab.Guest, "--eject")

	p = startGuest(ctx, t, pair, pair.Peer(host))
	p.prints(t, `"debian" from HD(1,GPT`) // the firmware says which variable it follows
	p.steady(t)
	p.use(t)
	p.losePrimary(t)
	p.lookAtAll(t)
}

// installs waits for the end of the installer, and has it switch the guest off.
func (p *trial) installs(t *testing.T, host string) {
	t.Helper()
	var text []byte
	err := p.pair.Wait(p.ctx, 20*lookEvery, "the installer to end", func(ctx context.Context) (bool, string) {
		now, err := p.pair.API(host).Console(ctx, pairlab.Guest)
		if len(now) > len(text) {
			t.Logf("%q", now[len(text):])
			text = now
		}
		return bytes.Contains(now, []byte(uefiguest.InstalledLine)) || bytes.Contains(now, []byte(uefiguest.FailedLine)), fmt.Sprint(err)
	})
	if err != nil || bytes.Contains(text, []byte(uefiguest.FailedLine)) {
		t.Fatalf("the system isn't installed: %v", err)
	}
	conn := p.console(t)
	defer conn.Close()
	p.typist.Add([]byte("\r")) // the guest may be off before it has answered
	if _, err := conn.Write(console.Frame{Kind: console.Input, Data: p.typist.Next()}.Append(nil)); err != nil {
		t.Fatal(err)
	}
	p.until(t, "the guest to switch itself off", func() (bool, string) {
		vm, err := p.look(host)
		return err == nil && !vm.Live && vm.Owner == api.OwnerNobody, pairlab.Describe(vm, err)
	})
}
