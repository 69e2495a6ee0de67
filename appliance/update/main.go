// Command update brings the next release onto a host, tries it, and goes back if the host isn't as well with it as before.
//
// # Place
//
// A program of the host, started by gokrazy's init. It answers for /v1/update of the host's API (hvd/api/service; the
// resources are described at hvd/api.Update), and asks the daemon how the host is. Whether the host may restart now
// is up to the daemon's admission policy (hvd/api.Client.Admit). The rest is decided in
// update/trial and update/schedule, both pure; appliance/esp has the layout of the boot partition, appliance/bundle the format
// of what is received.
//
// # Why the loader is told once, and doesn't count
//
// systemd-boot can be told by a variable of the firmware to boot an entry once (LoaderEntryOneShot), or count tries in the
// entry's file name. A variable is used here, because of what happens where the firmware is bad at it:
//
//	firmware loses variables        the trial doesn't happen, the old release goes on, and the host says why
//	firmware writes FAT badly, or   with counting: a release that hangs would boot again and again; or a rename that a
//	power is cut while it does      power failure cuts takes a directory along
//
// So the error is on the side of the release that works. Which release is the default doesn't depend on variables: that is a
// sector of the boot partition. A firmware that has forgotten everything finds the loader at EFI/BOOT/BOOTX64.EFI, which no
// update touches, and boots the default.
//
// # Who goes back
//
//	the release panics              the kernel restarts after 10 s (panic=10)
//	it doesn't find its disk        the kernel panics after 3 minutes (rootwait=180)
//	it hangs                        the hardware watchdog restarts the host, once init has opened it
//	it isn't as well as before      this program restarts the host
//	this program doesn't run        init restarts the host: see trial.Sign
//
// A host that hangs before init runs, and has no watchdog which its firmware armed, needs somebody to press its button. Then
// it boots the old release, too.
//
// # Files
//
//	/perm/duet/update.json     trial.State
//	/perm/duet/schedule.json   schedule.Schedule
//	/perm/duet/root.pub        the root key: the image's, or the one that the owner gave a host whose image has none
package main

import (
	"context"
	"errors"
	"log"
	"net/http"
	"os"
	"os/signal"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/appliance/release"
	"github.com/duet-ft/duet/appliance/update/trial"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/printed"
	"github.com/duet-ft/duet/hvd/proxy"
)

const (
	name = "update"
	dir  = "/perm/duet"
)

func main() {
	printed.Keep("update")
	log.SetFlags(0)
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	p := &program{dir: dir, daemon: service.Dial(service.Dir), restart: restart, uptime: uptime, say: func(line string) { log.Print(line) }}
	proxy.Use(hostcfg.DefaultPath)
	keyPath := hostcfg.UpdateKeyPath(hostcfg.DefaultPath)
	image, _ := release.RootKey()
	key, err := chooseKey(image, keyPath)
	if err != nil {
		p.say(err.Error())
	}
	if err := p.find(); err != nil {
		p.trouble = err.Error()
		p.without()
		p.say("this host takes no updates: " + p.trouble)
	} else if p.root = key; key == nil {
		p.trouble = "it has no root key, so it knows nobody's signature: duet host set update_key=@root.pub"
		p.say("this host takes no updates: " + p.trouble)
		go func() {
			if awaitKey(ctx, keyPath) {
				log.Fatal("the host has a root key now: starting again") // init restarts what has failed
			}
		}()
	}
	// Not service.Serve, which tries again: a release with which this host can't be asked for the next one must fail its trial.
	l, err := service.Listen(service.Dir, name)
	if err != nil {
		return err
	}
	s := &http.Server{Handler: p.handler()}
	defer context.AfterFunc(ctx, func() { s.Close() })()
	go p.work(ctx)
	if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// find finds out whether this host can be updated, and where its last update is.
func (p *program) find() error {
	cmdline, err := os.ReadFile("/proc/cmdline")
	if err != nil {
		return err
	}
	if p.slots, err = openSlots(string(cmdline)); err != nil {
		return err
	}
	if p.loader, err = openVariables(); err != nil {
		return err
	}
	return p.begin()
}

// work goes on with what is under way, each second, and looks at the schedule. While nothing is, the daemon is left alone.
func (p *program) work(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	looked := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		switch now := time.Now(); {
		case p.watches():
			p.tick(ctx)
		case now.Minute() != looked.Minute() && p.scheduled():
			p.look(ctx) // which of the pair comes first may have changed
		}
		if p.slots != nil { // without them it judges no trial
			if err := os.WriteFile(trial.Sign, []byte("\n"), 0o600); err != nil {
				p.say(err.Error())
			}
		}
		now := time.Now()
		if from := p.due(looked, now); from != "" {
			go p.fetchScheduled(ctx, from)
		}
		looked = now
	}
}

// restart restarts the host. All that is to be on its disk is there, and no guest is here.
func restart() error {
	unix.Sync()
	return unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART)
}

// uptime is the time since the host's start.
func uptime() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		return 0 // documented never to happen
	}
	return time.Duration(t.Nano())
}
