package daemon

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/alert"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/notify"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

// The calls between the hosts about alerts.
const (
	callAlertReport   = "alert report"
	callAlertChannels = "alert channels"
	callAlertTest     = "alert test"
)

// alertCallLimit bounds a call that the partner answers from memory.
const alertCallLimit = 4 * time.Second

// alerter joins the alerts to the partner and the API.
type alerter struct {
	*notify.Service
	d    *core
	host func(context.Context) api.Host
}

func newAlerter(d *core, host func(context.Context) api.Host) *alerter {
	s := notify.New(notify.Config{
		Host: d.name, HostJSON: d.opt.Config, Log: d.report.LogChange,
		Tell: func(ctx context.Context, r alert.Report) error {
			ctx, cancel := context.WithTimeout(ctx, alertCallLimit)
			defer cancel()
			_, err := link.Call[struct{}](ctx, d.link, callAlertReport, r)
			return err
		},
	})
	link.Serve(d.link, callAlertReport, func(_ context.Context, r alert.Report) (struct{}, error) {
		s.Hear(r)
		return struct{}{}, nil
	})
	link.Serve(d.link, callAlertChannels, func(context.Context, struct{}) ([]api.AlertChannel, error) {
		return s.List().Channels, nil
	})
	link.Serve(d.link, callAlertTest, func(ctx context.Context, _ struct{}) ([]api.AlertChannel, error) {
		return s.Test(ctx, host(ctx)), nil
	})
	a := &alerter{s, d, host}
	ops.ListAlerts.Register(d.ops, a.List)
	ops.TestAlerts.Register(d.ops, a.Test)
	return a
}

// observe doesn't take the status's time, which has no monotonic reading.
func (a *alerter) observe(s api.Status) { a.Observe(time.Now(), s, a.d.report.Events()...) }

// List implements ops.ListAlerts.
func (a *alerter) List(ctx context.Context) (api.Alerts, error) {
	list := a.Service.List()
	list.Channels = append(list.Channels, a.partnerChannels(ctx, callAlertChannels, alertCallLimit)...)
	return list, nil
}

// Test implements ops.TestAlerts. Both hosts try, since either may be the one that is left.
func (a *alerter) Test(ctx context.Context) ([]api.AlertChannel, error) {
	var theirs []api.AlertChannel
	var partner sync.WaitGroup
	partner.Go(func() { theirs = a.partnerChannels(ctx, callAlertTest, notify.TestLimit+alertCallLimit) })
	own := a.Service.Test(ctx, a.host(ctx))
	if partner.Wait(); len(own)+len(theirs) == 0 {
		return nil, api.Refusef(http.StatusConflict, api.ReasonBadSettings,
			"no channel for alerts is configured: set alerts.mail, alerts.webhook, alerts.syslog or alerts.heartbeat")
	}
	return append(own, theirs...), nil
}

// partnerChannels returns none of a partner that is down.
func (a *alerter) partnerChannels(ctx context.Context, call string, limit time.Duration) []api.AlertChannel {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	list, _ := link.Call[[]api.AlertChannel](ctx, a.d.link, call, struct{}{})
	return list
}
