package page_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/image/tier"
)

// fill sets the inputs of the dialog, by their names.
func (b *browser) fill(values object) {
	b.t.Helper()
	b.poll("fill in the dialog", `(values) => Object.entries(values).every(([name, value]) => {
		const e = document.querySelector('dialog [name="' + name + '"]');
		if (!e || e.closest('[hidden]')) return false;
		e[e.type === 'checkbox' ? 'checked' : 'value'] = value;
		return ['input', 'change'].every((kind) => e.dispatchEvent(new Event(kind, { bubbles: true })));
	})`, values)
}

// submit presses a dialog's button, and compares what the host was told.
func (b *browser) submit(button, want string) {
	b.t.Helper()
	b.press("dialog:last-of-type", button)
	b.closed()
	b.tells(want)
}

// TestDisasterRecovery gives a pair each backup setting, and restores VMs from the destination.
func TestDisasterRecovery(t *testing.T) {
	tier.In(t, "slow")
	h, b := withHosts(t, newClinic(), `{}`)
	b.logIn()
	b.press("#top", "Backups")
	b.see("#all-backups", "No destination is configured.")
	b.see("#views", "duet vm backup NAME FOLDER")
	entered := map[string]bool{}
	set := func(group string, values object, want string) {
		t.Helper()
		b.openGroup(group)
		if url, ok := values["backup.url"]; ok {
			b.fill(object{"backup.url": url}) // it decides which fields there are
			b.readable("destination")
		}
		b.fill(values)
		b.submit("Save", `anna {"backup":`+want+`}`)
		for name := range values {
			entered[name] = true
		}
	}
	set("destination", object{
		"backup.url": "s3://s3.example.org/bucket", "backup.access_key": "id", "backup.secret_key": "hidden-1",
		"backup.region": "eu", "backup.plain_http": true, "backup.ca": "pem",
	}, `{"access_key":"id","ca":"pem","plain_http":true,"region":"eu","secret_key":"hidden-1","url":"s3://s3.example.org/bucket"}`)
	b.see("#backup-state", "not scheduled")
	set("schedule", object{"backup.at": "Sun 02:00, 12:30 ", "backup.time_zone": "UTC", "backup.exclude": "a b", "backup.rate_mib": 50, "backup.no_verify": true},
		`{"at":["Sun 02:00","12:30"],"exclude":["a","b"],"no_verify":true,"rate_mib":50,"time_zone":"UTC"}`)
	b.see("#backup-state", "2 March 2099, 02:00")
	set("retention", object{"backup.keep_last": 1, "backup.keep_daily": 2, "backup.keep_weekly": 3, "backup.keep_monthly": 4},
		`{"keep_daily":2,"keep_last":1,"keep_monthly":4,"keep_weekly":3}`)
	set("encryption", object{"backup.encrypt": "age1a age1b"}, `{"encrypt":["age1a","age1b"]}`)
	set("encryption", object{"backup.encrypt": ""}, `{"encrypt":null}`) // and the rest stays
	set("destination", object{"backup.url": "sftp://duet@nas/b", "backup.password": "hidden-2", "backup.ssh_key": "hidden-3"},
		`{"access_key":null,"ca":null,"password":"hidden-2","plain_http":null,"region":null,"secret_key":null,"ssh_key":"hidden-3","url":"sftp://duet@nas/b"}`)
	b.holds("no secret is shown", `!/hidden-\d/.test(document.body.textContent)`)

	accept := func(refusal, warning string) {
		t.Helper()
		b.see("#all-backups", refusal)
		b.press("#views", "Review host key")
		b.see("dialog", serverKey)
		b.see("dialog", warning)
		b.tick()
		b.submit("Accept key", `anna {"backup":{"host_key":"`+serverKey+`"}}`)
		b.see("#all-backups", "No backup yet: x-ray.")
	}
	accept("host key isn't known yet", "sftp://duet@nas/b presents")
	other := serverKey[:len(serverKey)-2] + "AA"
	set("destination", object{"backup.host_key": other}, `{"host_key":"`+other+`"}`)
	accept("host key has changed", "This is not the key that was accepted before.")
	for _, path := range leaves(reflect.TypeFor[hostcfg.Backup](), ".backup") {
		if !entered[path] {
			t.Errorf("there is a setting %s: add it to files/hostfields.js, and to this test", path)
		}
	}
	restoreAll(h, b)
	b.clean()
}

func restoreAll(h *hosts, b *browser) {
	b.see(`[data-vm="training"] summary`, "1 damaged")
	b.unfold("#all-backups", "not on this pair")
	b.see(`[data-vm="gone"]`, "encrypted, made by another pair")
	b.press(`[data-vm="gone"]`, "Restore")
	b.write("dialog [name=key]", "wrong")
	b.press("dialog", "Restore")
	b.see("dialog .error", "this key doesn't open the backup")
	b.chooseFile("dialog [type=file]", []byte("\ufeff"+ageKey+"\r\n"))
	b.poll("the key is read", `(key) => document.querySelector('dialog [name=key]').value.includes(key)`, ageKey)
	b.readable("restore")
	b.picture("restore")
	b.write("dialog [name=memory]", "4 GB")
	b.submit("Restore", `restore gone {"vm":"gone","backup":"g1","name":"gone","key":"`+ageKey+`\n","memory_mib":4096}`)
	b.see("#jobs", "Restore of gone")

	b.unfold("#all-backups", "patients")
	for _, text := range []string{"Incremental", "700 MiB", "As after a power cut\nthe agent said " + markup} {
		b.see(`[data-vm="patients"] tbody tr:first-child`, text)
	}
	for _, text := range []string{"Full", "41 GiB", "Consistent"} {
		b.see(`[data-vm="patients"] tbody tr:last-child`, text)
	}
	b.press(`[data-vm="patients"]`, "Restore")
	b.see("dialog", "To replace patients, shut it down first.")
	b.holds("only a stopped VM can be replaced", `[...document.querySelectorAll('dialog option')].map((o) => o.value).join() === ',training'`)
	b.fill(object{"place": "training"})
	b.press("dialog", "Restore")
	b.press("dialog + dialog", "Cancel")
	b.see("dialog .error", "Nothing was changed.")
	b.tells("")
	b.press("dialog", "Restore")
	b.see("dialog + dialog", "all disks of training are replaced by backup p2 of patients")
	b.see("dialog + dialog", "The restore affects "+markup)
	b.press("dialog + dialog", "Replace") // the box isn't ticked
	b.holds("the box can be ticked", `(document.querySelector('dialog + dialog [required]').checked = true)`)
	b.submit("Replace", `restore training {"vm":"patients","backup":"p2","name":"training","replace":true,"disconnected":true}`)
	h.vault.end(api.JobDone, "")

	b.press(`[data-vm="patients"]`, "Verify")
	b.submit("Verify", `verify patients {"vm":"patients","backup":"p2"}`)
	h.vault.end(api.JobFailed, "a checksum differs in "+markup)
	b.see("#jobs", "Failed: a checksum differs in "+markup)
	b.press(`[data-vm="patients"]`, "Delete")
	b.tick()
	b.submit("Delete", `delete-backups patients {"vm":"patients","backup":"p2","dependents":true}`)
	h.vault.end(api.JobDone, "")
	b.press("#views", "Verify all")
	b.submit("Verify", `verify  {}`)
	b.see(`[data-vm="patients"]`, "Incremental") // it stays unfolded
	b.readable("backups")
	b.picture("backups")
}

// TestJobs backs a VM up, watches that, and has other jobs fail, vanish and be cancelled.
func TestJobs(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	vera, err := c.users.Add(time.Now(), api.User{Name: "vera", Role: api.RoleViewer})
	if err != nil {
		t.Fatal(err)
	}
	h, b := withAll(t, c)
	v := h.vault
	b.open("#/vms/patients")
	b.logIn()
	b.see("#vm-backups", "700 MiB")
	b.see("#vm-summary", "none answers, so backups are as after a power cut")
	c.change(func(f *status.Facts) {
		f.VMs[0].GuestAgent, f.VMs[0].GuestAddresses = "qemu-guest-agent", &[]string{"172.17.0.1", "192.0.2.20", "2001:db8::20"}
	})
	b.see("#vm-summary", "192.0.2.20, 172.17.0.1, 2001:db8::20\nGuest agent\nqemu-guest-agent")
	b.see("#graphs", "Load 40 %")
	b.press("#vm", "Back up now")
	b.tick()
	b.submit("Back up", `backup patients {"full":true}`)
	b.see("#jobs", "Starting")
	progress := func(gib int64, seconds int, want string) {
		t.Helper()
		h.change(func() { v.jobs[0].DoneBytes, v.jobs[0].TotalBytes, v.jobs[0].SecondsLeft = gib<<30, 64<<30, seconds })
		b.see("#jobs", want)
	}
	progress(8, 7470, "12 %, 8 GiB of 64 GiB, about 2 hours 5 minutes left")
	b.holds("the graphs outlast a change", `document.querySelector('#graphs').checkVisibility()`)
	var listings int
	h.change(func() { listings = v.listings })
	b.run("remember the button", chromedp.Evaluate[chromedp.Void](`window.button = document.querySelector('#jobs button'); window.since = Date.now()`))
	progress(16, 3600, "25 %, 16 GiB of 64 GiB, about 1 hour left")
	progress(48, 59, "less than a minute left")
	b.holds("the bar moves, and the button stays", `document.querySelector('#jobs progress').value === 0.75 && button.isConnected`)
	minutes, err := chromedp.Run(b.ctx, chromedp.Evaluate[int](`Math.floor((Date.now() - since) / 60000)`))
	h.change(func() {
		// One may have been under way, and one more is due every other minute.
		if more := v.listings - listings; err != nil || more > 1+minutes {
			t.Errorf("the destination was listed %d more times in %d minutes (%v)", more, minutes, err)
		}
		v.backups = append(v.backups, api.VMBackup{ID: "p3", VM: "patients", Time: time.Now(), Consistency: "frozen", StoredBytes: 42 << 30})
	})
	b.readable("a job")
	b.picture("job")
	v.end(api.JobDone, "backup p3 is complete")
	b.see("#jobs", "Done: backup p3 is complete.")
	b.holds("a finished job is folded", `![...document.querySelectorAll('#jobs li')].some((e) => e.checkVisibility())`)
	b.picture("job-done")
	b.unfold("#jobs", "1 finished job")
	b.see("#jobs li", "Done: backup p3 is complete.")
	b.see("#vm-backups", "42 GiB")

	changeVMs(b, v)
	cancelImport(b, v)

	h.change(func() {
		v.jobs = append(v.jobs, api.Job{ID: "berts", Kind: api.JobBackup, Host: "bert", VM: "x-ray", State: api.JobRunning, Started: time.Now()})
	})
	b.press("#top", "Log out")
	b.logInWith(vera.Token)
	b.open("#/")
	b.see(`[data-job="berts"]`, "Backup of x-ray\nHost bert")
	b.holds("a viewer can't cancel", `!document.querySelector('[data-job="berts"] button').checkVisibility()`)
	b.open("#/backups")
	b.unfold("#all-backups", "patients")
	b.see("#all-backups td", "42 GiB")
	b.holds("a viewer can't change backups", `![...document.querySelectorAll('[data-in="backups"] button')].some((b) => b.checkVisibility())`)
	h.change(func() { v.jobs = v.jobs[:len(v.jobs)-1] })
	c.change(func(f *status.Facts) {
		f.Probes.Checked = append(f.Probes.Checked, api.Component{Kind: api.ComponentBackup, State: api.StateFailed, Text: "No scheduled backup of x-ray"})
	})
	b.open("#/")
	b.see(`[data-job="berts"]`, "Outcome unknown: host bert no longer reports this job.")
	b.see("#attention", "Backups\nNo scheduled backup of x-ray.")
	b.press("#jobs", "Hide finished jobs")
	b.poll("no job is shown", `() => !document.querySelector('#jobs').checkVisibility()`)
	b.clean()
}

// changeVMs takes, uses and deletes snapshots, and grows a running VM's disk.
func changeVMs(b *browser, v *vault) {
	b.see("#snapshots", "Shut the VM down to roll it back.")
	b.holds("a running VM isn't rolled back", `!document.querySelector('#snapshots [aria-label^="Roll back"]')`)
	b.press("#vm", "Take snapshot")
	b.see("dialog", "It takes 64 GiB. The volume has 300 GiB")
	b.write("dialog [name=name]", " Friday ")
	b.submit("Take snapshot", `snapshot patients {"name":"friday"}`)
	b.press("#jobs", "Cancel")
	b.press("dialog", "Keep running")
	b.closed()
	b.press("#jobs", "Cancel")
	b.submit("Cancel job", "cancel job1")
	b.see("#jobs", "Failed: a user cancelled it.")
	b.press("#vm-actions", "Clone")
	b.see("dialog", "The clone affects "+markup)
	b.submit("Clone", `clone patients {"name":"patients-clone","disconnected":true}`)
	b.press("#snapshots", "Clone")
	b.write("dialog [name=name]", "old")
	b.write("dialog [name=memory]", "1.5G")
	b.holds("the box can be cleared", `!(document.querySelector('dialog [name=disconnected]').checked = false)`)
	b.submit("Clone", `clone patients {"name":"old","snapshot":"before-upgrade","memory_mib":1536}`)

	b.press("#vm-disks", "Resize")
	b.write("dialog [name=size]", "80\r")
	b.see("dialog", "growpart /dev/vda 1")
	b.submit("Close", "disk root of patients gets 85899345920 bytes")

	b.open("#/vms/x-ray")
	b.see("#snapshots", "Host bert has an older release.")
	b.see("#vm-backups", "There is no backup of this VM.")
	b.holds("other VMs' jobs aren't shown", `!document.querySelector('#jobs').checkVisibility()`)

	b.open("#/vms/training")
	b.press("#snapshots", "Roll back")
	b.see("dialog", "The rollback affects "+markup)
	b.press("dialog", "Roll back") // the box isn't ticked
	b.tick()
	b.submit("Roll back", `rollback training "clean"`)
	b.press("#snapshots", "Delete")
	b.submit("Delete", "")
	b.see("#snapshots", "There is no snapshot of this VM.")
	v.end(api.JobDone, "")
}

func cancelImport(b *browser, v *vault) {
	now := time.Now()
	v.h.change(func() {
		v.jobs = append(v.jobs,
			api.Job{ID: "import", Kind: api.JobImport, VM: "training", Target: "root", State: api.JobRunning, Started: now})
	})
	b.open("#/")
	b.see("#jobs", "Disk import of training (root)")
	b.press(`[data-job="import"]`, "Cancel")
	b.see("dialog[open]", "Repeat the import to resume it.")
	b.submit("Cancel job", "cancel import")
	b.see(`[data-job="import"]`, "Failed")
}
