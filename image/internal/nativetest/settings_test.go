package nativetest

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestSettingsUnderAGuest looks at the volume in use as the setup does, then changes a field that
// needs a restart and a host's name. The guest stays the same through all of it.
func TestSettingsUnderAGuest(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	var volume hostcfg.Volume
	ctx, pair := startPair(t, pairlab.Config{HostConfig: func(c *hostcfg.Config) {
		if c.Name == "a" {
			volume = *c.Volume
		}
	}})
	a, b := pair.API("a"), pair.API("b")
	before, err := pair.Info(ctx)
	unit, jsonErr := json.Marshal(volume)
	check(t, err, jsonErr)
	if units, err := a.DiscoverUnits(ctx, unit); err != nil || len(units) != 1 || units[0].Target != volume.Target || units[0].SizeBytes == 0 {
		t.Errorf("discovered %+v, %v", units, err)
	}
	if found, err := a.CheckUnit(ctx, unit); err != nil || found.Content != api.ContentDuet || !found.OK {
		t.Errorf("checked %+v, %v", found, err)
	}
	if _, err := a.FormatUnit(ctx, unit); err == nil {
		t.Error("the volume was formatted again")
	}
	if _, err := a.ChangeSettings(ctx, []byte(`{"volume": {"lun": 5}}`), api.SettingsChange{}); err == nil {
		t.Error("a unit that doesn't exist was taken")
	}
	s, err := a.ChangeSettings(ctx, []byte(`{"stall_limit_ms": 900}`), api.SettingsChange{})
	if err != nil || len(s.Restart) != 1 || s.Note == "" {
		t.Errorf("with the guest on both hosts: %+v, %v", s, err)
	}
	if vm, err := pair.VM(ctx, "a"); err != nil || !vm.Protected {
		t.Errorf("the guest has lost its protection: %s", pairlab.Describe(vm, err))
	}

	_, err = b.Drain(ctx)
	check(t, err)
	until(ctx, t, pair, "b", "b is empty", func(vm api.VM) bool { return vm.Here() == api.HereNothing })
	check(t, pair.Wait(ctx, 50*time.Millisecond, "the new name", func(ctx context.Context) (bool, string) {
		_, err := b.ChangeSettings(ctx, []byte(`{"name": "right"}`), api.SettingsChange{})
		return err == nil, fmt.Sprint(err)
	}))
	check(t, pair.Wait(ctx, 50*time.Millisecond, "a session by the new name", func(ctx context.Context) (bool, string) {
		s, err := a.Settings(ctx, "right")
		return err == nil && s.Host == "right" && s.Restart == nil, fmt.Sprint(s.Host, s.Restart, err)
	}))
	_, err = b.Undrain(ctx)
	check(t, err)
	primary, err := pair.WaitProtected(ctx)
	check(t, err)
	check(t, pair.Kill(primary))
	until(ctx, t, pair, pair.Peer(primary), "a failover", func(vm api.VM) bool { return vm.Live })
	_, err = pair.SameGuest(ctx, before)
	check(t, err)
}
