package page_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

func (h *hosts) AdoptMirror(_ context.Context, a api.MirrorAdoption) (api.Mirror, error) {
	h.clinic.note("adopt %s", text(a))
	h.clinic.change(func(f *status.Facts) { f.Host.OnMirror = true })
	return api.Mirror{}, nil
}

func (h *hosts) GrowMirror(_ context.Context, g api.MirrorGrowth) (api.Mirror, error) {
	h.clinic.note("grow %s", text(g))
	return api.Mirror{}, nil
}

func (h *hosts) KeepCopy(_ context.Context, k api.MirrorKeep) (api.Mirror, error) {
	h.clinic.note("keep %s", k.Host)
	return api.Mirror{}, nil
}

func (h *hosts) UseOlderCopy(_ context.Context, host string) (api.Mirror, error) {
	h.clinic.note("older at %s", host)
	return api.Mirror{}, nil
}

func (h *hosts) ExportDisk(_ context.Context, vm, disk, copyOf string, size func(int64), w io.Writer) error {
	image := fmt.Sprintf("%s of %s at %s", disk, vm, copyOf)
	size(int64(len(image)))
	_, err := io.WriteString(w, image)
	return err
}

// changeMirror changes a copy, since a status that is being sent shares the old one.
func (c *clinic) changeMirror(edit func(m *api.Mirror)) {
	c.change(func(f *status.Facts) {
		m := *f.Mirror
		m.Disks, f.Mirror = slices.Clone(m.Disks), &m
		edit(&m)
	})
}

func TestMirrorOnRealDisks(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	h, b := withHosts(t, c, `{}`)
	at := time.Date(2025, 3, 4, 12, 0, 0, 0, time.UTC)
	disk := func(host, device, health string, l api.MirrorLabel) api.LocalDisk {
		return api.LocalDisk{Host: host, Device: device, Bytes: 2 << 40, Holds: "a disk of a Duet mirror", Mirror: &l, Health: health}
	}
	h.mu.Lock()
	h.disks = []api.LocalDisk{
		disk("anna", "/dev/sdd", "", api.MirrorLabel{Volume: "0123456789", State: api.DiskPaired, Replaced: true}),
		disk("anna", "/dev/sde", "", api.MirrorLabel{Volume: "abcdef0123", State: api.DiskSole, LastWrite: at}),
		disk("bert", "/dev/sdf", "it is <b>worn", api.MirrorLabel{Volume: "abcdef0123", State: api.DiskBehind, Partial: true}),
	}
	h.mu.Unlock()
	b.logIn()

	b.open("#/settings")
	b.press("#views", "Run setup wizard")
	b.run("reopen", chromedp.Click(chromedp.CSS(`[data-step="storage"] button`)))
	b.see("#setup", "The disks hold an earlier mirror.")
	b.press("#setup", "The hosts' own disks")
	b.see("#setup", "/dev/sde of host anna (2 TiB) holds mirror abcdef01 (the only current disk; last write: ")
	b.see("#setup", "(incomplete; last write: unknown). Health warning: it is <b>worn.")
	b.holds("nothing is offered for erasing", `!document.querySelector('[name="disk anna"]').checkVisibility()`)
	b.pick("[name=kind]", "None")
	b.lookAtMirror("adopt")
	b.pick("[name=volume]", "a new, empty mirror")
	b.pick(`[name="disk anna"]`, "/dev/sdd, 2 TiB, holds mirror 01234567 (replaced by another disk")
	b.pick(`[name="disk bert"]`, "/dev/sdf, 2 TiB, health warning")
	b.see("#setup fieldset", "Health warning: it is <b>worn.")
	b.picture("mirror-pickers")
	b.pick("[name=volume]", "abcdef01")
	b.press("#setup", "Use these disks")
	b.at("Password")
	b.tells(`adopt {"volume":"abcdef0123"}`)
	b.press("#setup", "Close setup")

	c.mirrorIs(api.MirrorResyncing, api.DiskPaired, api.DiskPaired, &api.MirrorProgress{Bytes: 4, LeftBytes: 3})
	c.changeMirror(func(m *api.Mirror) {
		m.Disks[1].Replacement, m.Disks[1].Slow, m.Disks[1].Health = "/dev/sdf", true, "it is <b>worn"
		m.MaxBytes = 4 << 40
	})
	for _, line := range []string{"Slow", "Health warning", "Being copied to /dev/sdf"} {
		b.see(`#diagram .node[data-kind=disk][data-host=bert][data-state=warning]`, line)
	}
	b.holds("the disk has one wire", `document.querySelectorAll('#diagram .wire[data-kind=disk][data-host=bert]').length === 1`)
	b.picture("mirror-replacing")
	b.open("#/storage")
	b.see("#mirror", "Disk health, host bert")
	b.see("#mirror", "it is <b>worn")
	b.see("#mirror-progress", "Copy to the new disk: 25 %")
	b.picture("mirror-warnings")
	b.press("#mirror-actions", "Grow")
	b.see("dialog", "there is room for 4 TiB")
	b.write("dialog [name=size]", "3T")
	b.finish("Grow", `grow {"bytes":3298534883328}`)

	c.mirrorIs(api.MirrorMirrored, api.DiskPaired, api.DiskPaired, nil)
	c.changeMirror(func(m *api.Mirror) {
		m.Growth, m.Disks[1].LastWrite = &api.MirrorProgress{Bytes: 2, LeftBytes: 1}, at
		m.LastScrub = &api.MirrorScrub{At: at, Mismatches: []api.MirrorRange{{VM: "x-ray", Disk: "images"}}}
	})
	b.see("#mirror-progress", "Growth: 50 %")
	downloadCopies(b)
	b.press("#mirror-actions", "Keep one copy")
	b.pick("dialog [name=host]", "Host bert, last write: ")
	b.tick()
	b.picture("mirror-keep")
	b.finish("Keep this copy", "keep bert")

	c.mirrorIs(api.MirrorResyncing, api.DiskSole, api.DiskBehind, nil)
	c.changeMirror(func(m *api.Mirror) { m.Unreadable = []api.MirrorRange{{OlderCopy: "bert"}} })
	b.press("#mirror-actions", "Use older copy")
	b.see("dialog", "a disk of host bert")
	b.finish("Use older copy", "older at anna")

	c.mirrorIs(api.MirrorWaiting, api.DiskBehind, api.DiskUnknown, nil)
	c.changeMirror(func(m *api.Mirror) { m.Disks[0].Partial = true })
	b.press("#mirror-actions", "Force start")
	b.see("dialog", "This is a last resort")
	b.tick()
	b.holds("it needs a second consent", `!document.querySelector('dialog form').checkValidity()`)
	b.run("consent", chromedp.Click(chromedp.CSS("dialog [type=checkbox]:not(:checked)")))
	b.picture("mirror-partial")
	b.finish("Force start", "force without bert, partial: true")
	b.clean()
}

// downloadCopies saves one copy as a browser without a file picker does, and one through a picker.
// A headless browser shows none, so a file of its private storage stands in for the choice.
func downloadCopies(b *browser) {
	download := func(host string) {
		b.press("#mirror-actions", "Download a copy")
		b.see("dialog [name=disk]", "x-ray/images (differs)")
		b.pick("dialog [name=host]", "Host "+host)
		b.picture("mirror-download")
		b.press("dialog", "Download")
		b.see("dialog", "x-ray-images-"+host+".img is saved.")
		b.press("dialog", "Close")
		b.closed()
	}
	downloaded := b.downloads()
	b.holds("there is no picker", `(window.showSaveFilePicker = undefined, true)`)
	download("anna")
	if got := downloaded("x-ray-images-anna.img"); got != "images of x-ray at anna" {
		b.t.Errorf("downloaded %q", got)
	}
	b.holds("there is a picker", `!!(window.showSaveFilePicker = async ({ suggestedName }) =>
		window.picked = await (await navigator.storage.getDirectory()).getFileHandle(suggestedName, { create: true }))`)
	download("bert")
	b.holds("the file is read", `!!window.picked.getFile().then((f) => f.text()).then((text) => { window.saved = text; })`)
	b.poll("find that host's copy in it", `() => window.saved === 'images of x-ray at bert'`)
}
