package page_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

func (h *hosts) ListLocalDisks(context.Context) ([]api.LocalDisk, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]api.LocalDisk{
		{Host: "anna", Device: "/dev/sda", Bytes: 8 << 30, Boot: true},
		{Host: "anna", Device: "/dev/sdb", Bytes: 2 << 40, Model: "PERC H755", Serial: "S1"},
		{Host: "bert", Device: "/dev/sdc", Bytes: 2 << 40, Model: "<b>PERC", Holds: "an ext4 file system"},
	}, h.disks...), nil
}

func (h *hosts) CreateMirror(_ context.Context, s api.MirrorSetup) (api.Mirror, error) {
	h.clinic.note("create %s", text(s))
	h.clinic.change(func(f *status.Facts) { f.Host.OnMirror = true })
	return api.Mirror{}, nil
}

func (h *hosts) SetWitness(_ context.Context, w api.MirrorWitnessChange) (api.Mirror, error) {
	if w.Witness != nil && !w.Erase {
		return api.Mirror{}, api.Refusef(http.StatusConflict, api.ReasonWitnessHoldsData, "the LUN holds an XFS file system")
	}
	h.clinic.note("witness %s", text(w))
	return api.Mirror{}, nil
}

func (h *hosts) ReplaceMirrorDisk(_ context.Context, host string, d api.MirrorChoice) (api.Mirror, error) {
	h.clinic.note("replace at %s %s", host, text(d))
	return api.Mirror{}, nil
}

func (h *hosts) ForceMirror(_ context.Context, f api.MirrorForce) (api.Mirror, error) {
	h.clinic.note("force without %s, partial: %t", f.Off, f.Partial)
	return api.Mirror{}, nil
}

func (h *hosts) PlanForce(_ context.Context, f api.MirrorForce) (api.ForcePlan, error) {
	var partial bool
	h.clinic.change(func(f *status.Facts) { partial = f.Mirror.Disks[0].Partial })
	if partial && !f.Partial {
		return api.ForcePlan{}, api.Refusef(http.StatusConflict, api.ReasonMirrorResyncing, "the disk is partial")
	}
	return api.ForcePlan{Text: "The disk is a week old, and <b>patients reboots.", Partial: partial}, nil
}

func (h *hosts) AcceptVolume(context.Context) (api.Accepted, error) {
	h.clinic.note("accept")
	h.clinic.change(func(f *status.Facts) { f.Outdated = nil })
	return api.Accepted{}, nil
}

func (h *hosts) ScrubMirror(context.Context) (api.Mirror, error) {
	h.clinic.note("scrub")
	return api.Mirror{}, nil
}

func (h *hosts) ZeroUnreadable(_ context.Context, host string) (api.Mirror, error) {
	h.clinic.note("zero at %s", host)
	return api.Mirror{}, nil
}

func (h *hosts) MoveVolume(_ context.Context, m api.VolumeMove) (api.Job, error) {
	h.clinic.note("move %s", text(m))
	return api.Job{ID: "m", Kind: api.JobMove, State: api.JobRunning}, nil
}

// pick chooses the option of a list that has a text in it.
func (b *browser) pick(selector, text string) {
	b.t.Helper()
	b.poll("pick "+text, `(selector, text) => {
		const select = document.querySelector(selector);
		const option = [...select?.options ?? []].find((o) => o.text.includes(text));
		if (!option) return false;
		option.selected = true;
		return select.dispatchEvent(new Event('input', { bubbles: true }));
	}`, selector, text)
}

// erase answers the question before data is erased.
func (b *browser) erase(what string) {
	b.t.Helper()
	b.see("dialog", what)
	b.tells("")
	b.run("tick the box", chromedp.Click(chromedp.CSS("dialog:last-of-type [type=checkbox]")))
	b.press("dialog", "Erase")
}

// mirrorIs gives the clinic a mirror whose leader is anna.
func (c *clinic) mirrorIs(state api.MirrorState, annas, berts api.MirrorDiskState, resync *api.MirrorProgress) {
	c.change(func(f *status.Facts) {
		f.Mirror = &api.Mirror{
			State: state, Leader: "anna", Bytes: 2 << 40, Resync: resync, Witness: api.MirrorWitness{Address: "192.0.2.7:7444", OK: true},
			Disks: []api.MirrorDisk{{Host: "anna", State: annas, Device: "/dev/sdb"}, {Host: "bert", State: berts, Device: "/dev/sdc"}},
		}
	})
}

func (b *browser) lookAtMirror(name string) {
	b.t.Helper()
	b.readable(name)
	b.picture("mirror-" + name)
}

// finish presses a dialog's button, and compares what the host was asked to do.
func (b *browser) finish(button, want string) {
	b.t.Helper()
	b.press("dialog", button)
	b.closed()
	b.tells(want)
}

func TestMirror(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	_, b := withHosts(t, c, `{}`)
	b.logIn()
	look, done := b.lookAtMirror, b.finish

	b.open("#/settings")
	b.press("#views", "Run setup wizard")
	b.run("reopen", chromedp.Click(chromedp.CSS(`[data-step="storage"] button`)))
	b.press("#setup", "The hosts' own disks")
	b.pick(`[name="disk anna"]`, "/dev/sdb, 2 TiB, blank")
	b.holds("no boot disk is offered", `document.querySelector('[name="disk anna"]').options.length === 2`)
	b.pick(`[name="disk bert"]`, "/dev/sdc")
	b.press("#setup", "Create mirror")
	b.see("#setup .error", "Enter the address of the witness")
	b.pick("[name=kind]", "None")
	b.see("#setup", "if host anna dies")
	b.pick("[name=kind]", "duet witness")
	b.write(`[name="witness.address"]`, "192.0.2.7")
	b.write(`[name="witness.code"]`, "the-code")
	b.write("#setup [name=size]", "1.5T")
	look("setup")
	b.press("#setup", "Create mirror")
	b.erase("/dev/sdc of host bert (<b>PERC, 2 TiB) holds an ext4 file system.")
	b.at("Password")
	b.tells(`create {"disks":[{"host":"anna","device":"/dev/sdb"},{"host":"bert","device":"/dev/sdc","erase":true}],` +
		`"witness":{"address":"192.0.2.7","code":"the-code"},"bytes":1649267441664}`)
	b.press("#setup", "Close setup")

	c.mirrorIs(api.MirrorResyncing, api.DiskSole, api.DiskBehind, &api.MirrorProgress{Bytes: 2 << 40, LeftBytes: 1 << 39, LeftSeconds: 1100})
	b.see("#diagram", "Resync: 75 %, about 19 minutes left")
	b.see(`#diagram [data-kind=disk][data-host=bert]`, "Behind")
	b.see(`#diagram [data-kind=witness][data-state=ok]`, "192.0.2.7:7444")
	look("overview")
	b.open("#/storage")
	b.see("#mirror", "Disk, host bert")
	look("storage")

	b.press("#mirror-actions", "Change witness")
	b.pick("dialog [name=kind]", "LUN")
	b.write(`dialog [name="witness.lun.portal"]`, "192.0.2.5\r")
	b.see("dialog .error", "Enter a target name and LUN")
	b.write(`dialog [name="witness.lun.target"]`, "iqn.w\r")
	b.erase("The LUN holds an XFS file system.")
	b.closed()
	b.tells(`witness {"witness":{"lun":{"portal":"192.0.2.5","target":"iqn.w"}},"erase":true}`)
	b.press("#mirror-actions", "Change witness")
	b.pick("dialog [name=kind]", "None")
	done("Save", "witness {}")
	b.press("#mirror-actions", "Replace disk")
	b.pick("dialog [name=disk]", "Host anna: /dev/sdb")
	done("Replace", `replace at anna {"host":"anna","device":"/dev/sdb"}`)
	c.changeMirror(func(m *api.Mirror) { m.Unreadable = []api.MirrorRange{{VM: "patients", Disk: "root", Bytes: 512}} })
	b.press("#mirror-actions", "Zero unreadable sectors")
	done("Zero sectors", "zero at anna")

	c.mirrorIs(api.MirrorWaiting, api.DiskPaired, api.DiskUnknown, nil)
	b.press("#mirror-actions", "Force start")
	b.see("dialog", "The disk is a week old, and <b>patients reboots.")
	b.tick()
	done("Force start", "force without bert, partial: false")
	c.change(func(f *status.Facts) {
		f.Outdated = &api.Outdated{Text: "The volume has gone back in time by up to 3 hours"}
	})
	b.see("#sentence", "by up to 3 hours")
	look("outdated")
	b.press("#more", "Accept the older state")
	b.tick()
	done("Accept", "accept")
	c.mirrorIs(api.MirrorMirrored, api.DiskPaired, api.DiskPaired, nil)
	b.press("#mirror-actions", "Scrub")
	done("Scrub", "scrub")
	b.press("#mirror-actions", "Move to an iSCSI target")
	b.write(`dialog [name="volume.portal"]`, "192.0.2.5")
	b.write(`dialog [name="volume.target"]`, "iqn.v")
	done("Move", `move {"to":{"portal":"192.0.2.5","target":"iqn.v"}}`)
	c.change(func(f *status.Facts) { f.Host.OnMirror = false })
	b.press("#mirror-actions", "Move to the mirror")
	done("Move", "move {}")
	b.clean()
}
