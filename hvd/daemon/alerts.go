package daemon

import (
	"context"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/server"
)

// alerter joins the alert rules to the settings, the partner and the channels.
type alerter struct{ server.Alerts }

func newAlerter(*instance) *alerter { return &alerter{} }

func (a *alerter) run(context.Context) {}

func (a *alerter) observe(api.Status) {}
