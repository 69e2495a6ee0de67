package main

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/internal/demopair"
	"github.com/duet-ft/duet/image/internal/source"
	"github.com/duet-ft/duet/image/pairlab"
)

// The room in a pair that stays. QEMU's memory and the volume's file cost nothing until they are
// written.
const (
	keptHostMiB = 1792
	// ownMemoryMiB is free beside the demo's VM and the host's programs, even right after an import.
	ownMemoryMiB = 768
	ownDisksGiB  = 4
)

// keptPause is each client's pause between requests in a pair that stays. At their full rate the
// clients saturate both emulated hosts, and leave no CPU for the user's VM.
const keptPause = 5 * time.Second

// kept is how a pair that stays can be reached from this computer.
type kept struct {
	demopair.Pair
	token   string
	redis   string
	guest   string         // the VM's name
	image   string         // the file that its disk was made of
	sources string         // their directory, for a user who has no checkout
	pids    map[string]int // of the hosts that are on
	logs    []string
	offline bool
	minimal bool // the guest
}

// text is what the user gets to read. Lines with two more blanks are commands, to be pasted as they are.
func (k kept) text() string {
	a, b := k.Hosts[pairlab.Names[0]], k.Hosts[pairlab.Names[1]]
	// Cookies ignore ports: under one name, a login at one host would end that at the other.
	webB := strings.Replace(b, "127.0.0.1", "localhost", 1)
	redisHost, redisPort, _ := net.SplitHostPort(k.redis)
	duet, where := "go run ./appliance/duet", ", in the directory of this project"
	if k.sources != "" { // PACKAGE@VERSION would need the repository again
		duet, where = "go run -C "+quote(k.sources)+" ./appliance/duet", ""
	}
	network := "Its hosts and VMs can now reach this computer's network (OFFLINE=1 prevents that)."
	if k.offline {
		network = "Its hosts and VMs can't reach this computer's network."
	}
	settings := fmt.Sprintf("memory=%dM", ownMemoryMiB)
	if k.minimal {
		settings += " cmdline=" + quote(guest.MinimalCmdline)
	}
	var kills string
	for _, name := range pairlab.Names {
		if pid := k.pids[name]; pid > 0 {
			kills += fmt.Sprintf("    kill -9 %d   # host %s\n", pid, name)
		}
	}
	return fmt.Sprintf(`
The pair and its clients keep running until you press Ctrl-C.
%[16]s

  The web UI: https://%[1]s/ (host a) and https://%[15]s/ (host b)
  The password is %[3]s. Your browser warns, since the certificates are self-signed.

  The command line, in another terminal%[4]s:
    export DUET_HOST=%[1]s DUET_PEER=%[2]s DUET_TOKEN=%[5]s
    %[6]s status

  Or log in once with the password, in place of the export:
    %[6]s login %[1]s --partner %[2]s

  The VM's console, where root's password is duet (Ctrl-] leaves it):
    %[6]s vm console %[7]s

  The VM's Redis:
    redis-cli -h %[8]s -p %[9]s

  A VM of your own, from this one or another disk image. There is room for %[10]d MiB of memory
  and %[11]d GiB of disks. Emulated hosts take minutes for this, and far longer for a protected boot:
    %[6]s vm import %[12]s mine %[17]s
    %[6]s vm unprotect mine
    %[6]s vm start mine

  Cut the power of one host. It stays off:
%[13]s
  The hosts' logs: %[14]s
`, a, b, k.Password, where, k.token, duet, k.guest, redisHost, redisPort, ownMemoryMiB, ownDisksGiB,
		quote(k.image), kills, strings.Join(k.logs, " "), webB, network, settings)
}

var plainWord = regexp.MustCompile(`^[\w./@+-]+$`)

// quote makes a path one word for a shell.
func quote(path string) string {
	if plainWord.MatchString(path) {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}

// keep leaves the pair running until ctx ends, and says how to reach it.
func (s *scenario) keep(ctx context.Context) {
	forward := func(ip string, port int) string {
		local, err := s.pair.Lab.Net.Forward("127.0.0.1:0", fmt.Sprintf("%s:%d", ip, port))
		if err != nil {
			s.out.say("%s can't be reached from here: %v", ip, err)
		}
		return local
	}
	k := kept{
		Pair:  demopair.Pair{Hosts: map[string]string{}, Password: s.pair.Lab.Password},
		token: s.pair.Token(), guest: s.pair.GuestName(), image: s.images.Guest, pids: map[string]int{},
		redis: forward(s.pair.GuestIP(), pairlab.RedisPort), minimal: s.images.Minimal,
	}
	if k.offline = s.opt.offline; !k.offline {
		s.pair.Lab.Net.OpenGateway()
	}
	if tree, _ := source.Find("."); tree.Installed != "" { // the images were built from it
		k.sources = tree.Dir
	}
	for _, name := range pairlab.Names {
		h := s.pair.Host(name)
		k.Hosts[name] = forward(h.IP(), api.Port)
		k.logs = append(k.logs, h.ConsoleLog(), h.ProgramsLog())
		if h.Off() == nil {
			k.pids[name] = h.Machine().PID()
		}
	}
	if stop, err := demopair.Serve(k.Pair, s.pair.SetFrozen); err != nil {
		s.out.say("make screenshots won't find this pair: %v", err)
	} else {
		defer stop()
	}
	if s.load != nil {
		defer s.load.Rest(keptPause)()
	}
	s.out.print(k.text())
	<-ctx.Done()
}
