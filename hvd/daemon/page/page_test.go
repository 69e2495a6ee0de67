package page_test

import (
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/status"
)

// TestDay is what people do with the page: log in, read the sentence, shut a VM down, see a host die.
func TestDay(t *testing.T) {
	c := newClinic()
	addr, cert, end := serve(t, c)
	b := start(t, c, addr, cert)
	b.picture("login")
	b.run("a wrong password", chromedp.SendKeys(chromedp.CSS("#password"), "patients\r"))
	b.see("#login .error", "wrong password")
	b.logIn()
	b.see("#sentence", "Everything that runs is protected.")
	b.see("#outages", "patients ran without protection: host bert didn't answer.")
	b.see("#events", "patients is protected: host bert can take over at once.")
	b.run("see each step", chromedp.Click(chromedp.CSS("#steps")))
	b.see("#events", "training: told of <b>the</b> VM by a later release.") // as it is, and not in bold
	b.run("see less", chromedp.Click(chromedp.CSS("#steps")))
	b.unfold("#events", "patients has lost its protection: host bert doesn't answer.")
	b.see("#events", "What to do: ")
	c.happen(api.Event{VM: "training", Kind: api.EventDisk, What: "disk data has 17179869184 bytes now"})
	b.see("#events li:first-child", "Disk data of training has 16 GiB now.")
	b.see("#events li:nth-child(2)", "training is switched off.")
	b.see("#check", "never set")
	b.picture("good")

	b.press(`[data-name="patients"]`, "More")
	b.press(`[data-name="patients"]`, "Shut down")
	b.see("dialog", "Whoever works with it is cut off")
	b.picture("ask")
	b.press("dialog", "Cancel")
	b.tells("") // as nobody said yes
	b.press(`[data-name="patients"]`, "Shut down")
	b.press("dialog", "Shut down")
	b.run("the question is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog")))
	b.tells("POST patients/shutdown")
	b.press(`[data-name="x-ray"]`, "More")
	b.press(`[data-name="x-ray"]`, "Move to host anna")
	b.press("dialog", "Move")
	b.run("the question is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog")))
	b.tells("have bert switchover x-ray")
	b.press(`[data-name="training"]`, "Start")
	b.see("dialog .error", "disk root of VM training isn't ready: it is being filled with zeros")
	b.press("dialog", "Close")

	b.press(`[data-name="training"]`, "More")
	b.press(`[data-name="training"]`, "Copy an image onto a disk")
	b.choose("dialog [name=image]", 2<<20)
	b.tick()
	b.press("dialog", "Copy")
	b.see("dialog", "Disk data holds the image. VM training will start with /boot/vmlinuz.")
	b.see("dialog", "The guest starts without its network. Call its card eth0")
	b.press("dialog", "Close")
	b.tells("POST training/start, image of 2097152 bytes for disk data of training, <nil>")

	b.see("#hosts", "connected")
	c.change(func(f *status.Facts) { f.Host.Path = api.PathManagement })
	b.see("#hosts", "down; the management network takes its place")

	since := time.Now().Add(-3 * time.Minute)
	c.change(func(f *status.Facts) {
		f.Host.Session, f.Host.SessionReason, f.Host.SessionSince = "the stream to the peer is lost", api.ReasonPartnerDown, &since
		f.VMs[0].Role, f.VMs[0].Protected = "solo", false
		f.VMs[1] = api.VM{Name: "x-ray", Role: "solo", Live: true, Owner: api.OwnerThis}
	})
	b.see("#sentence", "patients and x-ray run without protection: host bert hasn't answered since "+since.Format("15:04")+".")
	b.see("#hosts", "no connection: is host bert on, and the cable in at both ends?")
	b.picture("alone")
	end()
	b.see("#sentence", "Host anna hasn't answered since ")
	b.see("#more", "Look at host bert's page.")
	b.picture("lost")
	b.clean()
}

// TestBreakOff closes the dialog while an image is copied onto a disk: the host must not go on with it.
func TestBreakOff(t *testing.T) {
	c := newClinic()
	c.slow = true
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.press(`[data-name="training"]`, "More")
	for _, leave := range []func(){
		func() { b.press("dialog", "Cancel") },
		func() { b.run("Escape", chromedp.KeyEvent(kb.Escape)) },
	} {
		c.fill("ready", "")
		b.press(`[data-name="training"]`, "Copy an image onto a disk")
		b.choose("dialog [name=image]", 2<<20)
		b.tick()
		b.press("dialog", "Copy")
		b.see("dialog .progress", "100 % of 2 MiB")
		leave()
		b.see("dialog", "You have broken the copying off. Disk data holds a part of the image only")
		b.tells("the image was broken off")
		b.press("dialog", "Close")
		b.run("the dialog is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog")))
	}
	b.clean()
}

// TestRefusedImage expects that what is no disk, or too large, is refused when it is chosen, and none of it sent; and the reason of a host
// that refuses an image later.
func TestRefusedImage(t *testing.T) {
	c := newClinic()
	c.refusal, c.data.SizeBytes = "disk data of VM training is in use", 32<<20
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.press(`[data-name="training"]`, "More")
	b.press(`[data-name="training"]`, "Copy an image onto a disk")
	b.tick()
	b.chooseFile("dialog [name=image]", append([]byte("QED\x00"), make([]byte, 1<<20)...))
	b.see("dialog .error", "it is a QED file, and no disk of a VM: convert it first")
	b.picture("refused")
	b.press("dialog", "Copy")
	b.see("dialog [role=alert]", "it is a QED file")
	b.choose("dialog [name=image]", 32<<20+1)
	b.see("dialog .error", "the virtual disk only 33554432 bytes")
	b.tells("")                             // nothing was sent
	b.choose("dialog [name=image]", 32<<20) // more than sockets hold
	b.press("dialog", "Copy")
	b.see("dialog [role=alert]", c.refusal)
	b.press("dialog", "Cancel")
	b.clean()
}

// TestDisks adds a disk, and makes one larger.
func TestDisks(t *testing.T) {
	c := newClinic()
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.press(`[data-name="training"]`, "More")
	b.see(`[data-name="training"] dl`, "root=/dev/vda2")
	b.picture("more")
	b.press(`[data-name="training"]`, "Disks")
	b.see("dialog", "The volume has 300 GiB of 1 TiB free; a disk can have 120 GiB of them at most.")
	b.picture("disks")
	b.press("dialog", "Make larger")
	b.see("dialog", "It has 8 GiB now.")
	b.write("dialog [name=size]", "16")
	b.press("dialog form", "Make larger")
	b.run("the form is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog form")))
	b.press("dialog", "Add a disk")
	b.write("dialog [name=name]", "backup")
	b.write("dialog [name=size]", "2")
	b.press("dialog form", "Add")
	b.run("the form is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog form")))
	b.tells("disk data of training gets 17179869184 bytes, add disk backup of 2147483648 bytes to training")
	b.press("dialog", "Close")

	// Somebody copies an image onto a disk, by the command line or on the other host.
	c.change(func(f *status.Facts) {
		f.VMs[2].DiskWork = &api.DiskWork{Disk: "data", Doing: "importing", Percent: 23}
	})
	b.see(`[data-name="training"]`, "23 %")
	b.poll("a bar", `() => document.querySelector('[data-name="training"] progress').value === 23`)
	b.see(`#now[data-grade="ok"]`, "an image is being copied onto its disk data, 23 %") // and no trouble
	b.picture("import")

	c.change(func(f *status.Facts) {
		f.VMs[2].Role, f.VMs[2].Live, f.VMs[2].VMState = "seeding", true, api.VMState{CopyPercent: 43, CopySecondsLeft: 130}
	})
	b.see(`[data-name="training"]`, "43 %, about 3 minutes left")
	b.poll("the transfer's bar", `() => document.querySelector('[data-name="training"] progress:not([hidden])')?.value === 43`)
	b.clean()
}

// TestComponents opens the list of what is in the image.
func TestComponents(t *testing.T) {
	c := newClinic()
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.press("footer", "Show what is in this image")
	b.see("dialog", "GPL-2.0-only")
	b.see("dialog", "golang.org/x/sys")
	b.press("dialog", "Close")
	b.clean()
}

// TestChange changes the memory of a VM that is off, and the kernel arguments of one that runs.
func TestChange(t *testing.T) {
	c := newClinic()
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.press(`[data-name="training"]`, "More")
	b.press(`[data-name="training"]`, "Settings")
	b.write("dialog [name=memory]", "999999")
	b.press("dialog", "Change")
	b.see("dialog .error", "more than this host has")
	b.write("dialog [name=memory]", "4096")
	b.picture("change")
	b.press("dialog", "Change")
	b.run("the form is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog")))
	b.tells(`change training by {"memory_mib":999999}, change training by {"memory_mib":4096}`)

	b.press(`[data-name="patients"]`, "More")
	b.see(`[data-name="patients"] dl`, "192.0.2.20")
	b.press(`[data-name="patients"]`, "Settings")
	b.see("dialog", "It can change while the virtual machine is switched off.")
	b.write("dialog [name=cmdline]", "quiet")
	b.press("dialog", "Change")
	b.run("the form is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog")))
	b.tells(`change patients by {"cmdline":"quiet"}`)
	b.clean()
}

// TestSetUp makes a pair of a host that is alone, adds a VM, updates the host, and has a new server start from it.
func TestSetUp(t *testing.T) {
	c := newClinic()
	c.change(func(f *status.Facts) {
		f.Host.Peer, f.Host.Session, f.Partner, f.VMs = "", "", nil, nil
		f.Host.Heard = []api.Heard{{Name: "duet-5e6f7a", NIC: "eth1", Shows: true}}
	})
	p := programs{clinic: c, update: api.Update{Version: "1.4", Phase: api.UpdateIdle}}
	p.serve(t)
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.see("#sentence", "This host is alone: pair it with another one")
	b.see("#hosts", "Host duet-5e6f7a is at the cable")
	b.see("#update", "Version 1.4 runs.")
	b.picture("new")

	b.press("#hosts", "Pair with another host")
	b.picture("pair")
	b.press("dialog", "Type a code")
	b.write("dialog [name=code]", "0000-0000")
	b.press("dialog", "Pair")
	b.see("dialog .error", "no host shows the code 0000-0000")
	b.write("dialog [name=code]", "4711-0815")
	b.press("dialog", "Pair")
	b.see("dialog", "Host anna and host bert are a pair now.")
	b.press("dialog", "Close")
	b.see("#sentence", "Both hosts are ready, and there is no virtual machine yet.")
	b.tells(`pair "0000-0000", pair "4711-0815"`)

	b.press("#page", "New virtual machine")
	b.write("dialog [name=name]", "lab")
	b.write("dialog [name=disk]", "8")
	b.picture("create")
	b.press("dialog", "Create")
	b.see("dialog", "lab is there")
	b.press("dialog", "Close")
	b.tells(`create {"name":"lab","memory_mib":2048,"disks":[{"name":"root","size_bytes":8589934592}]}`)

	b.press("#update", "Send an update")
	b.choose("dialog [name=bundle]", 3<<20)
	b.press("dialog", "Send")
	b.press("#update", "Restart with version 1.5")
	b.see("dialog", "Its virtual machines move to host bert first")
	b.press("dialog", "Restart")
	b.see("#update", "this host's virtual machines move to the other one")
	b.tells("update of 3145728 bytes, <nil>, try the update")

	b.press("#hosts", "New server")
	b.press("dialog", "Over the cable")
	b.see("dialog", "52:54:00:00:00:09 has loaded 40 %")
	b.picture("netboot")
	b.press("dialog", "Close")
	b.tells("netboot {}, <nil>")
	b.press("#disks", "Put the system on it")
	b.run("tick the box", chromedp.Click(chromedp.CSS("dialog [type=checkbox]")))
	b.press("dialog", "Put it there")
	b.run("the question is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog")))
	b.tells("install on nvme0n1")
	b.clean()
}
