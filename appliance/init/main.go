// Command init is the first program of a host. It is gokrazy's init, with one thing before it: what makes this host
// differ from all others that run the same image is on /perm, and init makes it at the first boot.
//
//	the disk's table     extended to the disk's end              appliance/perm
//	/perm                made where nothing is, then grown       appliance/perm
//	/perm/restore        a backup that duet host restore put there replaces what follows        appliance/backup/archive
//	/perm/gokr-pw.txt    password of gokrazy's page, user gokrazy; shown on the console when it is made
//	/perm/machine-id     32 random hex digits, for gokrazy's heartbeat
//	/perm/duet/host.key  the host's key                          hvd/hostkey
//	/perm/duet/nics.json the names of its network interfaces     appliance/nicname
//	/perm/ssl            a certificate for the host's pages, if somebody put one there: gokrazy-web.pem and gokrazy-web.key.pem
//	the host's name      "name" of host.json; without one duet- and six digits of the key's SHA-256
//
// A /perm that can't be used stays as it is. The host then starts with one in memory, and says so: a host that can't be
// reached can't be repaired. What makes it this host is copied there if it can still be read, so that it goes on with its
// partner and its volume; otherwise it is a new host until the next boot, and touches no volume. A key or a token that is
// damaged is put aside, and made anew: the host is paired again.
//
// gokrazy's own ways to change what runs are shut, for they ask for no signature (web.go). While a release is on trial, init
// makes sure that somebody judges it (trial.go).
//
// config.json names this package as InitPkg. All programs in /gokrazy and /user are started, as gokrazy's generated init
// does, but without flags and environment from PackageConfig: nothing here needs any. What they print passes through this
// process (see relay), so that it is kept to the last word; and it restarts a host that hangs (see watchdog). Imports
// appliance/backup/archive, esp, nicname, perm, release, system and update/trial, hvd/alive, api, hostcfg, hostkey and printed.
package main

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/gokrazy/gokrazy"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/appliance/init/relay"
	"github.com/duet-ft/duet/appliance/init/watchdog"
	"github.com/duet-ft/duet/appliance/release"
	"github.com/duet-ft/duet/hvd/alive"
	"github.com/duet-ft/duet/hvd/printed"
)

// permDir is where gokrazy mounts the fourth partition.
const permDir = "/perm"

func main() {
	log.SetFlags(log.LstdFlags | log.Lshortfile)
	if fromBootFile() {
		err := startInMemory()
		say(fmt.Sprintf("the system can't start in memory: %v", err))
		log.Fatal(err) // the kernel panics, and the machine starts anew
	}
	name, held := prepare(say, show)
	dog, what := watchdog.Open()
	say(what)
	log.SetOutput(withoutDog{os.Stderr})
	if err := gokrazy.Boot("Duet " + release.Version); err != nil {
		log.Fatal(err)
	}
	held.Close()
	sparePerm()
	keepPrinted()
	go dog.Guard(alive.Dir, say)
	if err := unix.Sethostname([]byte(name)); err != nil {
		say(fmt.Sprintf("the host's name can't be set: %v", err))
	}
	say(fmt.Sprintf("host %s, Duet %s", name, release.Version))
	shutUpdates(http.DefaultServeMux)
	guardPower(http.DefaultServeMux)
	linkPage(http.DefaultServeMux)
	go guardTrial(say)
	leaveConsole()
	services, err := programs("/gokrazy", "/user")
	if err != nil {
		log.Fatal(err)
	}
	if err := gokrazy.SuperviseServices(services); err != nil {
		log.Fatal(err)
	}
	select {}
}

// withoutDog leaves out that gokrazy has no hardware watchdog: this program has it.
type withoutDog struct{ io.Writer }

func (w withoutDog) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("disabling hardware watchdog")) {
		return len(b), nil
	}
	return w.Writer.Write(b)
}

// sparePerm has /perm written to less: no times of reading, and those of writing only with something else. Logs are written in
// place, and would cost twice as much. Once ext4 finds that it is damaged, it writes no more, so that nothing else is lost.
func sparePerm() {
	var fs unix.Statfs_t
	err := unix.Statfs(permDir, &fs)
	if err == nil {
		options := ""
		if fs.Type == unix.EXT4_SUPER_MAGIC {
			options = "errors=remount-ro"
		}
		readOnly := uintptr(fs.Flags) & unix.ST_RDONLY // which is MS_RDONLY
		err = unix.Mount("", permDir, "", unix.MS_REMOUNT|unix.MS_NOATIME|unix.MS_LAZYTIME|readOnly, options)
	}
	if err != nil {
		say(fmt.Sprintf("/perm is written to more than it need be: %v", err))
	}
}

// keepPrinted has what programs print kept (see relay), this one's lines included. Without it, they are on gokrazy's page only.
func keepPrinted() {
	r, err := relay.New(printed.Lines)
	if err != nil {
		say(fmt.Sprintf("logs aren't kept: %v", err))
		return
	}
	l, err := net.ListenUnix("unixpacket", &net.UnixAddr{Name: printed.Socket, Net: "unixpacket"})
	if err == nil {
		err = os.Chmod(printed.Socket, 0o600)
	}
	if err != nil {
		say(fmt.Sprintf("logs aren't kept: %v", err))
		return
	}
	kept = r.Writer("init")
	for _, line := range early {
		fmt.Fprintln(kept, line)
	}
	log.SetOutput(withoutDog{io.MultiWriter(os.Stderr, kept)})
	go func() {
		if err := r.Serve(l); err != nil {
			say(fmt.Sprintf("logs of programs that start now aren't kept: %v", err))
		}
	}()
}

// kept takes what say says, once logs are kept; early has what was said before.
var (
	kept  io.Writer
	early []string
)

// say prints a line where an operator sees it, and has it kept.
func say(line string) {
	show(line)
	if kept != nil {
		fmt.Fprintln(kept, line)
	} else {
		early = append(early, line)
	}
}

// show prints a line on the console, which is the serial line, and on the screen. It is kept nowhere: secrets go this way.
func show(line string) {
	fmt.Println("duet: " + line)
	screen, err := os.OpenFile("/dev/tty1", os.O_WRONLY|unix.O_NOCTTY, 0)
	if err != nil {
		return // a server without one
	}
	defer screen.Close()
	fmt.Fprintf(screen, "duet: %s\r\n", line)
}

// programs lists what to start, in the order that gokrazy has.
func programs(dirs ...string) ([]*gokrazy.Service, error) {
	var services []*gokrazy.Service
	for _, dir := range dirs {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			path := filepath.Join(dir, e.Name())
			if path == "/gokrazy/init" {
				continue
			}
			services = append(services, gokrazy.NewService(exec.Command(path)))
		}
	}
	return services, nil
}

// leaveConsole leaves input on the serial line to the daemon. gokrazy reads standard input to start
// /perm/sh, which only tests have; without one it gets a pipe that stays silent.
func leaveConsole() {
	if _, err := os.Stat(permDir + "/sh"); err == nil {
		return
	}
	var pipe [2]int
	err := unix.Pipe2(pipe[:], unix.O_CLOEXEC)
	if err == nil {
		err = unix.Dup2(pipe[0], 0)
	}
	if err != nil {
		say(fmt.Sprintf("no address can be typed on the serial line: %v", err))
	}
}
