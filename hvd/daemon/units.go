package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/survey"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// discoverLimit ends a discovery in time to answer with what it has found.
const discoverLimit = time.Minute

// parseVolume reads the object "volume" of host.json on top of defaults.
func parseVolume(defaults hostset.Values, text []byte) (*hostcfg.Volume, error) {
	v, err := defaults.Patched(fmt.Appendf(nil, `{"volume": %s}`, text))
	if err != nil {
		return nil, invalid(err)
	}
	cfg, err := v.Config()
	if err == nil && cfg.Volume == nil {
		err = errors.New(`the body must be such as {"portal": "192.0.2.5", "target": "iqn.2026-01.example:duet"}`)
	}
	if err != nil {
		return nil, invalid(err)
	}
	return cfg.Volume, nil
}

// DiscoverUnits implements ops.DiscoverUnits.
func (d *configurer) DiscoverUnits(ctx context.Context, text json.RawMessage) ([]api.Unit, error) {
	v, err := parseVolume(hostset.Values{"volume.target": `"iqn.any"`}, text)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, discoverLimit)
	defer cancel()
	d.visiting.Lock()
	defer d.visiting.Unlock()
	units, err := storage.Discover(ctx, storage.Login{Volume: *v, Host: d.name, Aside: true})
	return units, storage.Refusal(err)
}

// visit logs in to a unit as the host of that name, beside the daemon's own session.
func (d *configurer) visit(ctx context.Context, v *hostcfg.Volume, host string, do func(volume.Blocks) error) error {
	d.visiting.Lock() // all visits use one port
	defer d.visiting.Unlock()
	store, err := d.opt.Open(ctx, storage.Login{Volume: *v, Host: host, Aside: true})
	if err != nil {
		return storage.Refusal(err)
	}
	defer store.Close()
	return storage.Refusal(do(store.Blocks))
}

// CheckUnit implements ops.CheckUnit.
func (d *configurer) CheckUnit(ctx context.Context, text json.RawMessage) (api.UnitCheck, error) {
	return d.checkUnit(ctx, text, false)
}

// FormatUnit implements ops.FormatUnit.
func (d *configurer) FormatUnit(ctx context.Context, text json.RawMessage) (api.UnitCheck, error) {
	return d.checkUnit(ctx, text, true)
}

func (d *configurer) checkUnit(ctx context.Context, text []byte, format bool) (check api.UnitCheck, err error) {
	v, err := parseVolume(nil, text)
	if err != nil {
		return check, err
	}
	hosts := []string{d.name}
	if peer := d.link.Partner(); peer != "" {
		hosts = append(hosts, peer)
	}
	err = d.visit(ctx, v, d.name, func(b volume.Blocks) (err error) {
		if format {
			if err := volume.Format(ctx, b); err != nil {
				return api.Refusef(http.StatusConflict, api.ReasonInvalid, "%v", err)
			}
		}
		var foreign error
		check.Content = api.ContentDuet
		if _, err := volume.Open(ctx, b); errors.Is(err, volume.ErrNotDuet) {
			check.Content, foreign = api.ContentEmpty, volume.Vacant(ctx, b)
		}
		surveyor := survey.Surveyor{Empty: check.Content == api.ContentEmpty && foreign == nil}
		if check.Report, err = surveyor.Report(ctx, b, hosts); foreign != nil {
			check.Content, check.Verdict = api.ContentForeign, api.OneLine(foreign.Error())
		}
		return err
	})
	return check, err
}
