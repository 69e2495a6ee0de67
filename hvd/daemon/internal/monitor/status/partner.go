package status

import (
	"fmt"
	"slices"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// Bounds on what the partner reports, as it ends up in alerts and in the labels of metrics.
const (
	maxReported = 32
	maxText     = 600
)

// Accept returns the components in the partner's report that this release knows, in one line each
// and all of that host.
func Accept(peer string, report []api.Component) (list []api.Component) {
	cut := func(s string) string { return api.OneLine(s[:min(len(s), maxText)]) }
	for _, c := range report[:min(len(report), maxReported)] {
		c.Host, c.Name, c.Reason, c.Text, c.Fix = peer, cut(c.Name), api.Reason(cut(string(c.Reason))), cut(c.Text), cut(c.Fix)
		repeated := slices.ContainsFunc(list, func(o api.Component) bool { return o.Kind == c.Kind && o.Name == c.Name })
		if slices.Contains(kinds, c.Kind) && slices.Contains([]string{fine, warning, failure}, c.State) && !repeated {
			list = append(list, c)
		}
	}
	return list
}

// partners returns the partner's components. Without a current report they are unknown: those that
// it last reported, or else the kinds that this host has.
func (f Facts) partners(own []api.Component) []api.Component {
	peer, answers := f.Host.Peer, f.Host.Session == "ok"
	list := []api.Component{named(api.ComponentHost, peer, "", f.partnerHost())}
	unknown := judged(api.StateUnknown, "", fmt.Sprintf("Host %s hasn't reported this yet, or runs an older release", peer), "")
	if !answers {
		unknown.Text = fmt.Sprintf("Unknown while host %s doesn't answer", peer)
	}
	from := f.Reported
	if len(from) == 0 {
		from = slices.DeleteFunc(slices.Clone(own), func(c api.Component) bool { return c.Kind == api.ComponentUPS })
	}
	for _, c := range from {
		switch {
		case c.Kind == api.ComponentHost:
		case answers && f.Current && len(f.Reported) > 0:
			list = append(list, c)
		default:
			list = append(list, named(c.Kind, peer, c.Name, unknown))
		}
	}
	return list
}

// partnerHost tells a partner that has failed from one that was taken out on purpose.
func (f Facts) partnerHost() api.Component {
	var p api.Partner
	if f.Partner != nil {
		p = *f.Partner
	}
	p.Name = f.Host.Peer
	subject := "Host " + p.Name
	switch answers := f.Host.Session == "ok"; {
	case p.PoweredOff != "":
		return judged(warning, api.ReasonPartnerOff, subject+" was shut down because "+p.PoweredOff, "Switch host "+p.Name+" on")
	case !answers && p.Drained: // as during the reboot of an update
		return judged(warning, pair.ReasonHostDrained, subject+" is drained for maintenance, and doesn't answer", "Finish the maintenance, and switch host "+p.Name+" on")
	case !answers && f.Host.SessionReason != api.ReasonPartnerDown: // such as a wrong key
		return judged(failure, api.ReasonPartnerDown, because(subject+" doesn't answer", f.Host.Session), fixSilent(p.Name))
	case !answers:
		return judged(failure, api.ReasonPartnerDown, subject+" doesn't answer", fixSilent(p.Name))
	}
	for _, c := range f.Reported {
		if f.Current && c.Kind == api.ComponentHost && c.State == failure {
			return c
		}
	}
	c := host(p)
	if c.State == fine && !f.Current && p.Trouble != "" {
		return judged(warning, api.ReasonCannotProtect, because(subject, p.Trouble), "See duet host check "+p.Name)
	}
	return c
}
