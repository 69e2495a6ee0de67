package status

import (
	"fmt"
	"slices"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// These bound the partner's report, since it ends up in alerts and in the labels of metrics.
const (
	maxReported = 32
	maxText     = 600
)

// Accept sanitizes the partner's components: it drops unknown and repeated ones, cuts each text to
// one line, and sets Host to peer.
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

// partners returns the partner's components. Without a current report their state is unknown, and
// the list is taken from its last report, or else from this host's components.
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

// partnerHost distinguishes a failed partner from one that was taken out of service on purpose.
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
