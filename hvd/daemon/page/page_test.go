package page_test

import (
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

// TestDay is what people do with the page: log in, read the sentence, shut a VM down, see a host die.
func TestDay(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	addr, cert, end := serve(t, c)
	b := start(t, c, addr, cert)
	b.picture("login")
	b.run("a wrong password", chromedp.SendKeys(chromedp.CSS("#password"), "patients\r"))
	b.see("#login .error", "wrong password")
	b.logIn()
	b.see("#sentence", "Everything that runs is protected.")
	b.open("#/events")
	log := c.allEvents()
	b.see("#outages", c.Outages(t.Context())[0].Text)
	b.see("#events", log[1].Text)
	b.holds("details are left out", `!document.querySelector('#events').innerText.includes('later release')`)
	b.run("see each step", chromedp.Click(chromedp.CSS("#steps")))
	b.see("#events", "training: told of <b>the</b> VM by a later release.") // as it is, and not in bold
	b.run("see less", chromedp.Click(chromedp.CSS("#steps")))
	b.unfold("#events", log[3].Text)
	b.see("#events [open]", "Fix: ")
	c.happen(api.Event{VM: "training", Kind: api.EventDisk, What: "disk data has 17179869184 bytes now"})
	b.see("#events li:first-child", "16 GiB")
	b.see("#events li:nth-child(2)", log[10].Text)
	b.see("#events [open] > :focus", log[3].Text)
	b.write("#event-filter", "16 gib TRAINING")
	b.see("#events li:only-child", "16 GiB")

	b.open("#/vms/patients")
	b.press("#views", "Shut down")
	b.see("dialog", "Its clients are disconnected")
	b.picture("ask")
	b.press("dialog", "Cancel")
	b.tells("") // as nobody said yes
	b.press("#views", "Shut down")
	b.press("dialog", "Shut down")
	b.run("the question is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog")))
	b.tells("POST patients/shutdown")
	b.open("#/vms/x-ray")
	b.press("#views", "Switch over to host anna")
	b.press("dialog", "Switch over")
	b.run("the question is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog")))
	b.tells("have bert switchover x-ray")
	b.open("#/vms/training")
	b.press("#views", "Start")
	b.see("dialog .error", "disk root of VM training isn't ready: it is being filled with zeros")
	b.press("dialog", "Close")

	b.press("#views", "Import disk image")
	b.choose("dialog [name=image]", 2<<20)
	b.tick()
	b.press("dialog", "Import")
	b.see("dialog", "Disk data holds the image. VM training will start with /boot/vmlinuz.")
	b.see("dialog", "The guest starts without its network. Call its card eth0")
	b.press("dialog", "Close")
	b.tells("POST training/start, image of 2097152 bytes for disk data of training, <nil>")

	b.press("#views", "Delete VM")
	b.write("dialog [name=name]", "training\r")
	b.see("#heading", "Virtual machines")
	b.tells("delete training")

	b.open("#/hosts")
	b.see("#check", "never set")
	for _, button := range []string{"Enter maintenance mode", "Exit maintenance mode"} {
		b.press("#hosts", button)
		b.press("dialog", button)
		b.closed()
	}
	b.tells("drain true, drain false")

	c.change(loseBert)
	b.see(`#hosts [data-host="bert"] .badge`, "Failed")
	b.see("#sentence", "patients and x-ray ")
	end()
	b.see("#sentence", "Host anna hasn't answered since ")
	b.see("#more a", "Open the web UI of host bert")
	b.clean()
}

// TestBreakOff closes the dialog while an image is copied onto a disk: the host must not go on with it.
func TestBreakOff(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	c.slow = true
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.open("#/vms/training")
	for _, leave := range []func(){
		func() { b.press("dialog", "Cancel") },
		func() { b.run("Escape", chromedp.KeyEvent(kb.Escape)) },
	} {
		c.fill("ready", "")
		b.press("#views", "Import disk image")
		b.choose("dialog [name=image]", 2<<20)
		b.tick()
		b.press("dialog", "Import")
		b.see("dialog .progress", "100 % of 2 MiB")
		leave()
		b.see("dialog", "You cancelled the import. Disk data holds a part of the image only")
		b.tells("the image was broken off")
		b.press("dialog", "Close")
		b.run("the dialog is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog")))
	}
	b.press("#views", "Import disk image")
	b.chooseFile("dialog [name=image]", halfImported)
	b.tick()
	b.press("dialog", "Import")
	b.see("dialog", "Disk data holds the image.")
	b.tells("1048576 bytes from 1048576 on")
	b.holds("resume at 80 %, and send 10 % in ten minutes", `!!import('./source.js').then(({ pace }) => {
		const show = pace((line) => { document.querySelector('dialog').append(line); }), { now } = Date;
		show({ disk: 'data', done_bytes: 80, size_bytes: 100 });
		Date.now = () => now() + 600_000;
		show({ disk: 'data', done_bytes: 90, size_bytes: 100 });
		Date.now = now;
	})`)
	b.see("dialog", "10 minutes left")
	b.clean()
}

// TestRefusedImage expects that what is no disk, or too large, is refused when it is chosen, and none of it sent; and the reason of a host
// that refuses an image later.
func TestRefusedImage(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	c.refusal, c.data.SizeBytes = "disk data of VM training is in use", 32<<20
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.open("#/vms/training")
	b.press("#views", "Import disk image")
	b.tick()
	b.chooseFile("dialog [name=image]", append([]byte("QED\x00"), make([]byte, 1<<20)...))
	b.see("dialog .error", "it is a QED file, and no disk of a VM: convert it first")
	b.picture("refused")
	b.press("dialog", "Import")
	b.see("dialog [role=alert]", "it is a QED file")
	b.choose("dialog [name=image]", 32<<20+1)
	b.see("dialog .error", "the virtual disk only 33554432 bytes")
	b.tells("")                             // nothing was sent
	b.choose("dialog [name=image]", 32<<20) // more than sockets hold
	b.press("dialog", "Import")
	b.see("dialog [role=alert]", c.refusal)
	b.press("dialog", "Cancel")
	b.clean()
}

// TestDisks adds a disk, and makes one larger.
func TestDisks(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.open("#/vms/training")
	b.see("#vm", "root=/dev/vda2")
	b.press("#vm-disks", "Resize")
	b.see("dialog", "The volume has 300 GiB of 1 TiB free; a disk can have 120 GiB of them at most.")
	b.see("dialog", "It has 8 GiB now.")
	b.write("dialog [name=size]", "16")
	b.press("dialog form", "Resize")
	b.run("the form is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog form")))
	b.press("#vm-disks", "Add disk")
	b.write("dialog [name=name]", "backup")
	b.write("dialog [name=size]", "2048 MB")
	b.press("dialog form", "Add disk")
	b.run("the form is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog form")))
	b.tells("disk data of training gets 17179869184 bytes, add disk backup of 2147483648 bytes to training")

	// Somebody copies an image onto a disk, by the command line or on the other host.
	c.change(func(f *status.Facts) {
		f.VMs[2].DiskWork = &api.DiskWork{Disk: "data", Doing: "importing", Percent: 23}
	})
	b.see("#views", "23 %")
	b.poll("a bar", `() => document.querySelector('#vm-line progress').value === 23`)
	b.see(`#now[data-state="ok"]`, "disk data, 23 %") // and no trouble
	b.picture("import")

	c.change(func(f *status.Facts) {
		f.VMs[2].Role, f.VMs[2].Live, f.VMs[2].VMState = "seeding", true, api.VMState{CopyPercent: 43, CopySecondsLeft: 130}
	})
	b.see("#views", "43 %, about 3 minutes left")
	b.poll("the transfer's bar", `() => document.querySelector('#vm-line progress:not([hidden])')?.value === 43`)
	b.clean()
}

// TestComponents opens the list of what is in the image.
func TestComponents(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.open("#/hosts")
	b.press("footer", "Show licences")
	b.see("dialog", "uPlot")
	b.see("dialog", "GPL-2.0-only")
	b.see("dialog", "golang.org/x/sys")
	b.press("dialog", "Close")
	b.clean()
}

// TestChange changes the memory of a VM that is off, and the kernel arguments of one that runs.
func TestChange(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.open("#/vms/training")
	b.press("#views", "Edit settings")
	b.write("dialog [name=memory]", "999999")
	b.press("dialog", "Save")
	b.see("dialog .error", "more than this host has")
	for _, wrong := range []string{"4", "1,5G", "2TB"} {
		b.write("dialog [name=memory]", wrong)
		b.holds(wrong+" is refused", `!document.querySelector('dialog [name=memory]').validity.valid`)
	}
	b.write("dialog [name=memory]", "4GB")
	b.picture("change")
	b.press("dialog", "Save")
	b.run("the form is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog")))
	b.tells(`change training by {"memory_mib":999999}, change training by {"memory_mib":4096}`)

	b.open("#/vms/patients")
	b.see("#vm", "192.0.2.20")
	b.press("#views", "Edit settings")
	b.see("dialog", "stay pending until its next start.")
	b.write("dialog [name=cmdline]", "quiet")
	b.press("dialog", "Save")
	b.run("the form is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog")))
	b.tells(`change patients by {"cmdline":"quiet"}`)
	b.clean()
}

// TestSetUp makes a pair of a host that is alone, adds a VM, updates the host, and has a new server start from it.
func TestSetUp(t *testing.T) {
	tier.In(t, "slow")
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
	b.see("#diagram", "No second host")
	b.picture("new")
	b.open("#/hosts")
	b.see("#hosts", "Host duet-5e6f7a is on the direct cable")

	b.press("#hosts", "Pair with another host")
	b.picture("pair")
	b.press("dialog", "Enter pairing code")
	b.write("dialog [name=code]", "0000-0000")
	b.press("dialog", "Pair")
	b.see("dialog .error", "no host shows the code 0000-0000")
	b.write("dialog [name=code]", "4711-0815")
	b.press("dialog", "Pair")
	b.see("dialog", "Host anna and host bert are a pair now.")
	b.press("dialog", "Close")
	b.see("#sentence", "Both hosts are ready, and there is no virtual machine yet.")
	b.tells(`pair "0000-0000", pair "4711-0815"`)

	b.open("#/vms")
	b.press("#page", "Create VM")
	b.write("dialog [name=name]", "lab")
	b.write("dialog [name=disk]", "8gb")
	b.picture("create")
	b.press("dialog", "Create")
	b.see("dialog", "lab is created")
	b.holds("its view is open", `location.hash === '#/vms/lab'`)
	b.press("dialog", "Close")
	b.tells(`create {"name":"lab","disks":[{"name":"root","size_bytes":8589934592}],"memory_mib":2048}`)

	b.open("#/hosts")
	b.press("#update", "Upload update")
	b.choose("dialog [name=bundle]", 3<<20)
	b.press("dialog", "Upload")
	b.press("#update", "Restart with version 1.5")
	b.see("dialog", "Its VMs switch over to host bert first")
	b.press("dialog", "Restart")
	b.see("#update", "this host's VMs switch over to the other one")
	b.tells("update of 3145728 bytes, <nil>, try the update")

	b.press("#views", "Network-boot a new server")
	b.press("dialog", "Over the direct cable")
	b.see("dialog", "52:54:00:00:00:09 has loaded 40 %")
	b.picture("netboot")
	b.press("dialog", "Close")
	b.tells("netboot {}, <nil>")
	b.press("#disks", "Install to this disk")
	b.run("tick the box", chromedp.Click(chromedp.CSS("dialog [type=checkbox]")))
	b.press("dialog", "Install")
	b.run("the question is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog")))
	b.tells("install on nvme0n1")
	b.clean()
}
