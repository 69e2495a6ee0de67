// Package checkup judges a host's hardware and setup, for duet host check, the host's console, and
// the components of the status.
//
// # Place
//
// Pure: package monitor gathers the Facts, and passes the results to the API and the consoles.
package checkup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/fitness"
)

// Facts are what is known about a host. Fields that describe a fault are empty if there is none.
type Facts struct {
	Name, Version string
	// Addresses are those on the management network, without prefix length, and Port is the API's.
	// Local means that the API is reachable only from the host itself.
	Addresses []string
	Port      int
	Local     bool
	// Fingerprint is of the key, which programs pin. Certificate is the one that browsers show.
	Fingerprint, Certificate string
	// CertificateEnds is when a user's certificate expires. It is zero for the self-signed one.
	CertificateEnds time.Time
	// Password is what people log in with at the web UI; empty if there is none.
	Password string
	// Token is empty when the user chose it.
	Token string

	CPU       string // the model's name
	Virtual   string // "SVM", "VMX", or empty
	Nested    bool   // nested or extended page tables
	Microcode string
	KVM       string // "ok", or what is wrong
	Locator   string // "pmu", "trap", "resync" or "none"
	Why       string // why that locator was chosen
	MemoryMiB int

	Unfit  string            // why the host is unfit, or empty
	Errors []fitness.Counter // of memory and PCIe

	Undriven []Device // disk controllers and network cards for which the kernel has no driver

	NICs   []NIC
	Absent []string // NICs that host.json names for storage, and that aren't there
	Direct string   // the NIC that host.json or the pairing names for the direct link, or empty
	Volume string   // "ok", or what is wrong

	// Settings are the warnings about host.json.
	Settings []string
	// Pending are the changes of settings that aren't complete. One of them may wait for its
	// confirmation (OnTrial), or for the end of long work (Waiting).
	Pending          []string
	OnTrial, Waiting bool

	Perm     string // what is wrong with /perm, or empty
	PermFree int64  // bytes
	PermSize int64
	// PermInMemory means that /perm is lost when the host is switched off.
	PermInMemory bool

	Now    time.Time
	Synced bool // the kernel marks the clock as synchronized

	Peer, Session string // Session: "ok", or what is wrong
	Detour        bool   // the session goes over the management network
	Code          string
	CodeUntil     time.Time
	CodeWhy       string // why there is no pairing code

	// Update is how the last update ended, if it failed.
	Update string

	// Beside has the findings of the host's other programs. Each replaces one with the same What.
	Beside []api.Finding
}

// Device is a PCI device.
type Device struct{ Address, Kind, Name string }

type NIC struct {
	Name, MAC string
	Carrier   bool
	Use       string // "management", "direct", "storage", or empty
	MTU       int
	Addresses []string // without those that every NIC has
	Heard     []string // hosts that were discovered on it
}

const (
	// leastMiB is what a host needs besides its VMs' memory. Linux shows at least fewMiB of that.
	leastMiB = 512
	fewMiB   = 448
	// fullPerm is how many bytes of /perm must be free for events and an update's state.
	fullPerm = 16 << 20
	// certificateWarning is how long before its expiry a certificate causes a warning.
	certificateWarning = 30 * 24 * time.Hour
)

// earliest predates every release, so a clock that shows an earlier time was never set.
var earliest = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func (f Facts) direct() *NIC {
	for i, n := range f.NICs {
		if n.Use == "direct" {
			return &f.NICs[i]
		}
	}
	return nil
}

// Findings are the table's lines, in a fixed order.
func Findings(f Facts) []api.Finding {
	var list []api.Finding
	add := func(what string, g api.Grade, format string, args ...any) {
		list = append(list, api.Finding{What: what, Grade: g, Line: api.OneLine(fmt.Sprintf(format, args...))})
	}
	f.processor(add)
	if f.MemoryMiB < fewMiB {
		add("memory", api.Broken, "%d MiB; a host needs %d beside its VMs' memory", f.MemoryMiB, leastMiB)
	} else {
		add("memory", api.Fine, "%d MiB", f.MemoryMiB)
	}
	f.network(add)
	f.fitness(add)
	for _, d := range f.Undriven { // not a warning, since the host may not need the device
		add("device "+d.Address, api.Fine, "%s %s isn't used: this release has no driver for it", d.Kind, d.Name)
	}
	for _, line := range slices.Concat(f.Pending, f.Settings) {
		add("host.json", api.Missing, "%s", line)
	}
	if f.Volume == "ok" {
		add("volume", api.Fine, "online, formatted for Duet")
	} else {
		add("volume", api.Missing, "%s", strings.TrimPrefix(f.Volume, "no volume: "))
	}
	perm := f.perm()
	add("/perm", grades[perm.state], "%s", perm.line())
	switch at := f.Now.UTC().Format("2006-01-02 15:04:05 UTC"); {
	case f.Now.Before(earliest):
		add("clock", api.Missing, "never set; VMs keep their own time, events get wrong dates: set the clock in the firmware set-up")
	case !f.Synced:
		add("clock", api.Fine, "%s, from the hardware; no time server corrects it", at)
	default:
		add("clock", api.Fine, "%s, synchronized with a time server", at)
	}
	if c := f.certificate(); c.state != api.StateOK { // never Broken: the host still works
		add("certificate", api.Missing, "%s", c.line())
	}
	if u := f.update(); u.state != api.StateOK {
		add("update", api.Missing, "%s", u.line())
	}
	f.partner(add)
	for _, x := range f.Beside {
		x.Line = api.OneLine(x.Line)
		if i := slices.IndexFunc(list, func(y api.Finding) bool { return y.What == x.What }); i >= 0 {
			list[i] = x
		} else {
			list = append(list, x)
		}
	}
	return list
}

type adder func(what string, g api.Grade, format string, args ...any)

func (f Facts) processor(add adder) {
	switch {
	case f.Virtual == "":
		add("CPU", api.Broken, "%s: it shows neither VMX nor SVM: switch virtualization on in the firmware set-up", cmp.Or(f.CPU, "unknown"))
	case !f.Nested:
		add("CPU", api.Missing, "%s with %s, without nested page tables: guests run slowly", cmp.Or(f.CPU, "unknown"), f.Virtual)
	default:
		add("CPU", api.Fine, "%s with %s and nested page tables", cmp.Or(f.CPU, "unknown"), f.Virtual)
	}
	add("microcode", api.Fine, "%s; the partner's may differ, as long as guests see the same processor", cmp.Or(f.Microcode, "not known"))
	if f.KVM == "ok" {
		add("KVM", api.Fine, "/dev/kvm can be used")
	} else {
		add("KVM", api.Broken, "%s", strings.TrimPrefix(f.KVM, "no KVM: "))
	}
	why := ""
	if f.Why != "" {
		why = ": " + f.Why
	}
	switch f.Locator {
	case "pmu":
		add("intercepts", api.Fine, "this kernel's KVM derives time-stamps and counts traps")
		add("locator", api.Fine, "pmu%s", why)
	case "trap":
		add("intercepts", api.Fine, "this kernel's KVM derives time-stamps and counts traps")
		add("locator", api.Fine, "trap%s. VMs are still protected; a guest that only computes sends more over the link", why)
	case "resync":
		add("intercepts", api.Broken, "this kernel's KVM lacks them: boot Duet's own image")
		add("locator", api.Missing, "resync%s", why)
	default:
		add("intercepts", api.Broken, "not known, as there is no KVM")
		add("locator", api.Broken, "none, as there is no KVM")
	}
}

func (f Facts) network(add adder) {
	managed := false
	carried := slices.ContainsFunc(f.NICs, func(n NIC) bool { return n.Use == "management" && n.Carrier })
	for _, n := range f.NICs {
		what := "NIC " + n.Name
		line := n.MAC + map[bool]string{true: ", link up", false: ", no link"}[n.Carrier]
		grade := api.Fine
		switch n.Use {
		case "management":
			managed = true
			switch {
			case !n.Carrier && carried:
				grade, line = api.Missing, line+"; another NIC of its bond carries the management network"
			case !n.Carrier:
				grade, line = api.Broken, line+"; it is the NIC for the management network"
			case len(f.Addresses) == 0:
				grade, line = api.Broken, line+", management network, without an address: there is no DHCP server, or add \"static\" to host.json"
			default:
				line += ", management network, " + strings.Join(f.Addresses, " ")
			}
		case "direct":
			line += fmt.Sprintf(", direct link, MTU %d", n.MTU)
			if !n.Carrier {
				grade = api.Missing
			}
		case "storage":
			switch {
			case !n.Carrier:
				grade, line = api.Missing, line+"; it is a storage NIC: the volume is reached by another path, or not at all"
			case len(n.Addresses) == 0:
				grade, line = api.Missing, line+", storage, without an address: there is no DHCP server, or add \"address\" to \"storage\" in host.json"
			default:
				line += ", storage, " + strings.Join(n.Addresses, " ")
			}
		default:
			line += ", not used"
		}
		if len(n.Heard) > 0 {
			line += "; hosts seen on it: " + strings.Join(n.Heard, ", ")
		}
		add(what, grade, "%s", line)
	}
	for _, name := range f.Absent {
		add("NIC "+name, api.Missing, "not found, but host.json names it for storage: plug it in, or correct \"storage\"")
	}
	storage := slices.ContainsFunc(f.NICs, func(n NIC) bool { return n.Use == "storage" })
	switch {
	case managed:
	case storage:
		add("NICs", api.Broken, "none is left for the management network, since host.json has the others for storage: take one out of \"storage\", or plug in a further one")
	default:
		add("NICs", api.Broken, "no NIC for the management network was found: this kernel lacks its driver, or there is none")
	}
	switch {
	case f.direct() != nil:
	case f.Direct != "":
		add("direct link", api.Missing, "its NIC %s was not found: plug it in, or set \"direct\" to another one", f.Direct)
	case storage:
		add("direct link", api.Missing, "no NIC is left for it beside those for storage: without a direct cable to the partner, no VM can be protected")
	default:
		add("direct link", api.Missing, "no second NIC: without a direct cable to the partner, no VM can be protected")
	}
}

func (f Facts) partner(add adder) {
	switch {
	case f.Peer == "" && f.Code != "":
		add("partner", api.Missing, "none; %s", f.offer())
	case f.Peer == "":
		add("partner", api.Missing, "none; %s", cmp.Or(f.CodeWhy, "pair this host with another: duet host pair"))
	case f.Session == "ok" && f.Detour:
		add("partner", api.Missing, "%s, connected over the management network, as the direct link is down: check the cable at both ends", f.Peer)
	case f.Session == "ok":
		add("partner", api.Fine, "%s, connected", f.Peer)
	default:
		add("partner", api.Missing, "%s: %s", f.Peer, cmp.Or(f.Session, "not connected yet"))
	}
}

// offer returns the instructions for pairing with the host's code.
func (f Facts) offer() string {
	return fmt.Sprintf("pairing code %s until %s UTC: run duet host pair %s for the other host", f.Code, f.CodeUntil.UTC().Format("15:04"), f.Code)
}

// Screen returns the text for the host's consoles: how to reach it, how to pair it, and what is
// missing. It shows secrets only until the host has a partner, and ends with a line feed.
func Screen(f Facts) string {
	var b strings.Builder
	row := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "  %-12s %s\n", name, api.OneLine(fmt.Sprintf(format, args...)))
	}
	fmt.Fprintf(&b, "\nDuet host %s, version %s\n", api.OneLine(f.Name), api.OneLine(f.Version))
	switch {
	case f.Local:
		row("web UI", "on this host only, as it has no token")
	case len(f.Addresses) == 0:
		row("web UI", "no address yet")
	}
	if !f.Local {
		for _, a := range f.Addresses {
			if strings.Contains(a, ":") {
				a = "[" + a + "]"
			}
			row("web UI", "https://%s:%d", a, f.Port)
		}
		row("certificate", "%s", f.Certificate)
		if f.Password != "" && f.Peer == "" {
			row("password", "%s", f.Password)
		}
	}
	row("fingerprint", "%s", f.Fingerprint)
	if f.Token != "" && f.Peer == "" {
		row("token", "%s", f.Token)
	}
	switch {
	case f.Code != "":
		row("pairing code", "%s, until %s UTC; on the other host: duet host pair %s", f.Code, f.CodeUntil.UTC().Format("15:04"), f.Code)
	case f.CodeWhy != "":
		row("pairing code", "%s", f.CodeWhy)
	case f.Peer != "":
		row("partner", "%s, %s", f.Peer, map[bool]string{true: "connected", false: "not connected"}[f.Session == "ok"])
	}
	for _, x := range Findings(f) {
		if x.Grade != api.Fine && x.What != "partner" {
			row(map[api.Grade]string{api.Broken: api.StateFailed, api.Missing: api.StateWarning}[x.Grade], "%s: %s", x.What, x.Line)
		}
	}
	return b.String()
}
