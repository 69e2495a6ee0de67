package boottest

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/internal/dist"
	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/target"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/uefiguest"
)

// TestFirstStart follows install.md: two hosts boot the released image with nothing on /perm, and
// Chromium takes them to a protected VM, which survives a kill of its primary. The test knows only
// what the hosts' consoles show, and only the hosts talk to the target.
func TestFirstStart(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 8})
	emulated.NeedTools(t, emulated.QEMU, "chromium")
	guest, err := uefiguest.Tiny.Build(t.Context(), "", func(line string) { t.Log(line) })
	if err != nil {
		t.Fatal(err)
	}
	volume, err := target.Start(t.Context(), target.Config{Dir: t.TempDir(), Size: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(volume.Stop)
	l, a, b := flashTwice(t)
	ctx, cancel := progress.Context(t.Context(), l.Watch)
	defer cancel()

	const name = `Duet host (duet-[0-9a-f]{6}), version `
	nameA, nameB := waitConsole(t, a, name), waitConsole(t, b, name)
	waitConsole(t, a, `https://`+regexp.QuoteMeta(a.IP())+`:7443`)
	l.Password = waitConsole(t, a, `^ +password +([a-z2-7]{16})$`)
	o := owner{browse(ctx, t, l, a), t, l}

	const password = "the clinic's own, größer"
	o.at("Host names")
	o.press("#setup", "Skip this step")
	o.at("Password")
	o.write("#setup [name=password]", password)
	o.write("#setup [name=again]", password)
	o.press("#setup", "Set password")

	o.at("Pairing")
	o.see("#setup", "Host "+nameB+" is at the other end of the cable")
	o.write("#setup [name=code]", waitConsole(t, b, `^ +pairing code +([0-9]{4}-[0-9]{4}), until `))
	o.press("#setup", "Pair")

	// b gets another address. The setup goes on there, with the password that b got from a.
	addresses := map[string]string{nameA: a.IP(), nameB: lab.IP(42)}
	o.at("Networks")
	o.press(`#setup [data-host="`+nameB+`"]`, "Edit")
	o.write(`dialog [name="static.address"]`, addresses[nameB]+"/24")
	o.press("dialog", "Save")
	o.press("dialog", "Apply")
	o.see("#pending a", addresses[nameB])
	o.logIn(addresses[nameB], password)
	o.press("#pending", "Confirm")
	o.wait("the banner to go", `() => !document.querySelector('#pending').innerText.includes('unconfirmed')`)
	o.at("Host names") // The browser remembers skipped steps by address.
	o.press("#setup", "Skip this step")
	o.at("Networks")
	o.see(`#setup [data-host="`+nameB+`"]`, "IPv4 address: "+addresses[nameB])
	o.press("#setup", "Continue")

	o.at("Storage")
	_, port, _ := net.SplitHostPort(volume.Portal())
	o.write(`#setup [name="volume.portal"]`, net.JoinHostPort(lab.TargetIP, port))
	o.press("#setup", "Find LUNs")
	o.see(".units", volume.IQN()+"\nLUN 0, 1 GiB")
	o.press(".units", "Check")
	o.see("#setup", "The LUN is empty, and the check found no problem.")
	o.press("#setup", "Format")
	o.do(t, chromedp.Click(chromedp.CSS("dialog [type=checkbox]")))
	o.press("dialog", "Format")

	o.at("Update key")
	key := hex.EncodeToString(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))[ed25519.SeedSize:])
	rootPub := filepath.Join(t.TempDir(), "root.pub")
	if err := os.WriteFile(rootPub, []byte(key+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	o.do(t, chromedp.SetUploadFiles(chromedp.CSS("#setup [type=file]"), []string{rootPub}))
	o.wait("the key to be read", `() => document.querySelector('#setup textarea').value !== ''`)
	o.press("#setup", "Save key")
	for _, step := range []string{"Alerts", "Backups"} {
		o.at(step)
		o.press("#setup", "Skip this step")
	}

	o.firstVM(guest)
	o.open("#/vms/tiny")
	o.press("#vm-actions", "Disable protection") // emulated hosts boot a guest much faster alone
	o.press("dialog", "Disable protection")
	o.see("#vm-actions", "Enable protection")
	before := o.tell(uefiguest.TinyLine, "before")
	o.press("#vm-actions", "Enable protection")
	o.see("#vm-state", "Protected")
	primary, survivor := b, nameA
	if o.read("#vm-summary", `Primary\s+host (\S+)`) == nameA {
		primary, survivor = a, nameB
	}
	o.logIn(addresses[survivor], password)
	o.open("#/settings")
	o.see(`[data-group="updateKey"]`, key[:16])
	o.open("#/vms/tiny")
	o.read("#vm-summary", `Secondary\s+host (`+survivor+`)`)
	if err := primary.Kill(); err != nil {
		t.Fatal(err)
	}
	o.see("#vm-state", "Unprotected")
	if after := o.tell("", "before after"); after != before {
		t.Errorf("the guest has booted again: its boot ID was %s, and is %s", before, after)
	}
}

// flashTwice boots two hosts from the released image, which has no key for updates.
func flashTwice(t *testing.T) (l *lab.Lab, a, b *lab.Host) {
	t.Helper()
	img, err := dist.Image(t.Context(), t.TempDir(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if l, err = lab.New(t.TempDir(), img); err != nil {
		t.Fatal(err)
	}
	l.Report = func(line string) { t.Error(line) }
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	cable, err := l.NewCable("direct")
	if err != nil {
		t.Fatal(err)
	}
	const stick, memoryMiB = 4 << 30, 1024
	a = boot(t, l, lab.HostConfig{Name: "a", Number: 11, Core: 0, Direct: cable.A, UEFI: true, Flashed: stick, MemoryMiB: memoryMiB})
	b = boot(t, l, lab.HostConfig{Name: "b", Number: 12, Core: 1, Direct: cable.B, UEFI: true, Flashed: stick, MemoryMiB: memoryMiB})
	return l, a, b
}

// owner clicks through the web UI.
type owner struct {
	viewer
	t   *testing.T
	lab *lab.Lab
}

// firstVM imports and starts the VM tiny, and finishes the setup.
func (o owner) firstVM(image string) {
	o.t.Helper()
	o.at("First VM")
	o.see("#sentence", "Both hosts are ready")
	o.press("#setup", "Import VM")
	o.do(o.t, chromedp.SetUploadFiles(chromedp.CSS("dialog [type=file]"), []string{image}))
	o.press("dialog", "Inspect")
	o.write("dialog [name=name]", "tiny")
	o.write("dialog [name=memory]", strconv.Itoa(tinyMiB))
	o.press("dialog", "Import")
	o.see("dialog", "tiny is imported.")
	o.press("dialog", "Close")
	o.press("#setup", "Edit settings")
	o.write("dialog [name=cmdline]", "highres=on nohz=on") // an emulated host has little time for ticks
	o.press("dialog", "Save")
	o.wait("the dialog to close", `() => !document.querySelector('dialog')`)
	o.press("#setup", "Start")
	o.at("Setup is done, but for the skipped steps")
	o.press("#setup", "Finish")
}

// tell waits for a prompt at the console, and has the guest write the last of the words to its
// disk, which must then have all. It returns the guest's boot ID.
func (o owner) tell(prompt, all string) string {
	o.t.Helper()
	for ended := true; ended; { // there is no console while the VM is still starting
		o.press("#vm-actions", "Open console")
		o.wait("the console to show "+prompt, `(prompt) => {
			const text = document.querySelector('dialog').innerText;
			return text.includes('has ended') || text.includes('leaves the screen') && text.includes(prompt);
		}`, prompt)
		if ended = o.read("dialog", `(has ended|leaves the screen)`) == "has ended"; ended {
			o.press("dialog", "Close")
		}
	}
	o.write("dialog .line input", all[strings.LastIndex(all, " ")+1:]+"\r")
	o.see(".terminal", "data: OK, words "+all+".")
	id := o.read(".terminal", `tiny: boot (\S+), data: OK, words `+all+`\.`)
	o.press("dialog", "Close")
	return id
}

func (o owner) logIn(ip, password string) {
	o.t.Helper()
	host := fmt.Sprintf("%s:%d", ip, api.Port)
	eventually(o.t, o.lab, host+" to answer", func() bool {
		ctx, cancel := context.WithTimeout(o.ctx, 5*time.Second)
		defer cancel()
		conn, err := o.lab.Net.Dial(ctx, host)
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
	address, err := o.lab.Net.Forward("127.0.0.1:0", host)
	if err != nil {
		o.t.Fatal(err)
	}
	// To the browser both hosts are 127.0.0.1, so it may have a session already.
	o.do(o.t, chromedp.Navigate("https://"+address+"/"))
	o.wait("the login", `() => {
		if (document.querySelector('#logout').checkVisibility()) document.querySelector('#logout').click();
		return document.querySelector('#password').checkVisibility();
	}`)
	o.write("#password", password+"\r")
}

// wait waits until a function of JavaScript returns true. An error that a form shows ends the test.
func (o owner) wait(what, function string, args ...any) {
	o.t.Helper()
	begin := time.Now()
	list, err := json.Marshal(append([]any{}, args...))
	if err != nil {
		o.t.Fatal(err)
	}
	var page string
	logged := begin
	err = progress.Until(o.ctx, 500*time.Millisecond, o.lab.Watch, what, func(context.Context) (bool, string) {
		// Not within the time limit of one try: a repeated click would count twice.
		state, err := chromedp.Run(o.ctx, chromedp.Evaluate[struct {
			Done        bool
			Error, Page string
		}](fmt.Sprintf(`({
			Done: (%s)(...%s),
			Error: [...document.querySelectorAll('form .error')].filter((e) => e.checkVisibility()).map((e) => e.innerText).join(''),
			Page: document.body.innerText,
		})`, function, list)))
		if page = state.Page; state.Error != "" {
			o.t.Fatalf("%s: %s\n%s", what, state.Error, page)
		}
		if time.Since(logged) > 2*time.Minute {
			logged = time.Now()
			o.t.Logf("%s: the page says\n%s", what, page)
		}
		return state.Done, fmt.Sprint(err)
	})
	if err != nil {
		o.t.Fatalf("%v\n%s", err, page)
	}
	o.t.Logf("%s: %v", what, time.Since(begin).Round(time.Second))
}

func (o owner) see(selector, text string) {
	o.t.Helper()
	o.wait("see "+text, `(selector, text) => [...document.querySelectorAll(selector)].some((e) => e.checkVisibility() && e.innerText.includes(text))`,
		selector, text)
}

// open goes to the address of a view.
func (o owner) open(address string) {
	o.t.Helper()
	o.wait("open "+address, `(address) => !!(location.hash = address)`, address)
}

func (o owner) at(step string) {
	o.t.Helper()
	o.see("#setup h2", step)
}

func (o owner) press(within, text string) {
	o.t.Helper()
	o.wait("press "+text, `(within, text) => {
		const button = [...document.querySelectorAll(within + ' :is(button, summary)')]
			.find((e) => e.checkVisibility() && !e.disabled && !e.closest('[inert]') && e.innerText.trim() === text);
		button?.click();
		return button !== undefined;
	}`, within, text)
}

func (o owner) write(selector, text string) {
	o.t.Helper()
	o.wait("select "+selector, `(selector) => { const e = document.querySelector(selector); e?.focus(); e?.select(); return e === document.activeElement; }`, selector)
	o.do(o.t, chromedp.SendKeys(chromedp.CSS(selector), text))
}

// read waits until an element's text matches, and returns the first group.
func (o owner) read(selector, pattern string) string {
	o.t.Helper()
	o.wait("read "+pattern, `(selector, pattern) => !!(window.found = document.querySelector(selector)?.innerText.match(pattern)?.[1])`, selector, pattern)
	found, err := chromedp.Run(o.ctx, chromedp.Evaluate[string](`window.found`))
	if err != nil {
		o.t.Fatal(err)
	}
	return found
}
