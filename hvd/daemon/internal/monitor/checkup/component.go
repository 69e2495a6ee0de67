package checkup

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// result is a judgement that serves both a finding and a component. Its text lacks the subject.
type result struct {
	state     string
	reason    api.Reason
	text, fix string
}

func ok(text string) result { return result{state: api.StateOK, text: text} }

var grades = map[string]api.Grade{api.StateOK: api.Fine, api.StateWarning: api.Missing, api.StateFailed: api.Broken}

// line formats the result for a finding.
func (r result) line() string {
	if r.fix == "" {
		return r.text
	}
	return r.text + ". " + r.fix
}

// Components returns the status components that a host's own check covers.
func Components(f Facts) (list []api.Component) {
	add := func(kind, name, subject string, r result) {
		list = append(list, api.Component{
			Kind: kind, Host: f.Name, Name: name, State: r.state, Reason: r.reason, Fix: r.fix,
			Text: api.OneLine(fmt.Sprintf("%s of host %s: %s", subject, f.Name, r.text)),
		})
	}
	add(api.ComponentNetwork, "", "Network", f.uplink())
	const fixNIC = "Check its cable, its switch port and \"storage\" in the host's settings"
	for _, n := range f.NICs {
		if n.Use != "storage" {
			continue
		}
		r := ok("link up")
		if fault := n.storageFault(); fault != "" {
			r = result{api.StateFailed, api.ReasonPathDown, fault, fixNIC}
		}
		add(api.ComponentPath, n.Name, "Storage NIC "+n.Name, r)
	}
	for _, name := range f.Absent {
		add(api.ComponentPath, name, "Storage NIC "+name, result{api.StateFailed, api.ReasonPathDown, "not found", fixNIC})
	}
	add(api.ComponentSpace, "", "/perm", f.perm())
	add(api.ComponentClock, "", "Clock", f.clock())
	add(api.ComponentCertificate, "", "Web UI certificate", f.certificate())
	add(api.ComponentUpdate, "", "Last update", f.update())
	add(api.ComponentSettings, "", "Settings", f.pending())
	return list
}

// storageFault returns why a storage NIC can't be used, or "".
func (n NIC) storageFault() string {
	switch {
	case !n.Carrier:
		return "no link"
	case len(n.Addresses) == 0:
		return "no address"
	}
	return ""
}

// uplink judges the NICs of the management network. Package status overrides that for a host that
// is unfit.
func (f Facts) uplink() result {
	var up, down []string
	for _, n := range f.NICs {
		switch {
		case n.Use != "management":
		case n.Carrier:
			up = append(up, n.Name)
		default:
			down = append(down, n.Name)
		}
	}
	const fixLink = "Check the cable and the switch port"
	switch {
	case len(up) == 0 && len(down) > 0:
		return result{api.StateFailed, api.ReasonNoCarrier, "no link on " + strings.Join(down, ", "), fixLink}
	case len(up) > 0 && len(f.Addresses) == 0:
		return result{api.StateFailed, api.ReasonNoAddress, "no address", "Check the DHCP server, or set a static address at the host's console"}
	case len(up) > 0 && len(down) > 0:
		return result{api.StateWarning, api.ReasonBondDegraded, "its bond has no link on " + strings.Join(down, ", "), fixLink}
	}
	return ok("link up")
}

func (f Facts) perm() result {
	const reinstall = "Install the host on a working disk: duet host install DISK"
	free := fmt.Sprintf("%d MiB of %d free", f.PermFree>>20, f.PermSize>>20)
	switch {
	case f.Perm != "":
		r := result{api.StateFailed, api.ReasonPermUnwritable, f.Perm, reinstall}
		if f.PermSize > 0 && f.PermFree < fullPerm {
			r.reason, r.fix = api.ReasonPermFull, fixFullPerm
		}
		return r
	case f.PermInMemory:
		return result{api.StateWarning, api.ReasonHostInMemory, "in memory: the host loses its identity and its partner when it is switched off", reinstall}
	case f.PermFree < fullPerm:
		return result{api.StateFailed, api.ReasonPermFull, free + ", too little for events and updates", fixFullPerm}
	}
	return ok(free)
}

const fixFullPerm = "Remove files that aren't Duet's from it"

// clock is derived from the finding, since the clock service may have replaced that.
func (f Facts) clock() result {
	list := Findings(f)
	found := list[slices.IndexFunc(list, func(x api.Finding) bool { return x.What == "clock" })]
	text := found.Line
	if _, rest, dated := strings.Cut(text, " UTC, "); dated { // drop the ever-changing time
		text = rest
	}
	if found.Grade == api.Fine {
		return ok(text)
	}
	return result{api.StateWarning, api.ReasonClockUnsynced, text, "Check the time servers: duet host clock " + f.Name}
}

func (f Facts) certificate() result {
	fix := fmt.Sprintf("Install a new one: duet host set %s certificate=@FILE", f.Name)
	day := f.CertificateEnds.UTC().Format(time.DateOnly)
	switch {
	case f.CertificateEnds.IsZero():
		return ok("self-signed, doesn't expire")
	case f.Now.After(f.CertificateEnds):
		return result{api.StateFailed, api.ReasonCertificateExpired, "expired on " + day, fix}
	case f.Now.After(f.CertificateEnds.Add(-certificateWarning)):
		return result{api.StateWarning, api.ReasonCertificateExpiring, "expires on " + day, fix}
	}
	return ok("valid until " + day)
}

func (f Facts) update() result {
	if f.Update == "" {
		return ok("no failure, version " + f.Version)
	}
	return result{api.StateWarning, api.ReasonUpdateFailed, f.Update, "Find the cause with duet logs, then install the update again or a newer one"}
}

func (f Facts) pending() result {
	text := strings.Join(f.Pending, "; ")
	switch {
	case f.OnTrial:
		return result{api.StateWarning, api.ReasonSettingsUnconfirmed, text, "Confirm them if the host works with them"}
	case text != "" && f.Waiting:
		return result{api.StateWarning, api.ReasonSettingsPending, text, "Wait for the end of that work, or end a job with duet job cancel"}
	case text != "":
		return result{api.StateWarning, api.ReasonSettingsPending, text, "Apply them at a convenient time"}
	}
	return ok("all applied")
}
