package monitor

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

// These are the calls between the hosts about alerts.
const (
	callAlertReport   = "alert report"
	callAlertChannels = "alert channels"
	callAlertTest     = "alert test"
)

// alertCallLimit bounds a call that the partner answers from memory.
const alertCallLimit = 4 * time.Second

// alerter connects the alerts' service to the partner and to the API.
type alerter struct {
	*notify.Service
	monitor *Monitor
}

func newAlerter(monitor *Monitor, t ops.Table) *alerter {
	s := notify.New(notify.Config{
		Host: monitor.name, HostJSON: monitor.cfg.HostJSON, Log: monitor.cfg.Report.LogChange,
		Tell: func(ctx context.Context, r alert.Report) error {
			ctx, cancel := context.WithTimeout(ctx, alertCallLimit)
			defer cancel()
			_, err := link.Call[struct{}](ctx, monitor.cfg.Link, callAlertReport, r)
			return err
		},
	})
	link.Serve(monitor.cfg.Link, callAlertReport, func(_ context.Context, r alert.Report) (struct{}, error) {
		s.Hear(r)
		return struct{}{}, nil
	})
	link.Serve(monitor.cfg.Link, callAlertChannels, func(context.Context, struct{}) ([]api.AlertChannel, error) {
		return s.List().Channels, nil
	})
	link.Serve(monitor.cfg.Link, callAlertTest, func(ctx context.Context, _ struct{}) ([]api.AlertChannel, error) {
		return s.Test(ctx, monitor.Host(ctx)), nil
	})
	a := &alerter{s, monitor}
	ops.ListAlerts.Register(t, a.List)
	ops.TestAlerts.Register(t, a.Test)
	return a
}

// observe doesn't take the status's time, which has no monotonic reading.
func (a *alerter) observe(s api.Status) { a.Observe(time.Now(), s, a.monitor.cfg.Report.Events()...) }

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
	own := a.Service.Test(ctx, a.monitor.Host(ctx))
	partner.Wait()
	if len(own)+len(theirs) == 0 {
		return nil, api.Refusef(http.StatusConflict, api.ReasonBadSettings,
			"no channel for alerts is configured: set alerts.mail, alerts.webhook, alerts.syslog or alerts.heartbeat")
	}
	return append(own, theirs...), nil
}

// partnerChannels returns the result of a call, or nothing if the partner is down.
func (a *alerter) partnerChannels(ctx context.Context, call string, limit time.Duration) []api.AlertChannel {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	list, _ := link.Call[[]api.AlertChannel](ctx, a.monitor.cfg.Link, call, struct{}{})
	return list
}
