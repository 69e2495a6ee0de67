package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/internal/source"
	"github.com/duet-ft/duet/image/pairlab"
)

// kept is how a pair that stays can be reached from this computer.
type kept struct {
	a, b            string // address and port of the hosts' interfaces, which serve Duet's page, too
	password, token string
	redis           string
	guest           string // the VM's name
	pidA, pidB      int
	logs            []string
}

// text is what the user gets to read. Lines with two more blanks are commands, to be pasted as they are.
func (k kept) text() string {
	host, port, _ := strings.Cut(k.redis, ":")
	duet := "go run ./appliance/duet"
	if tree, _ := source.Find("."); tree.Installed != "" { // PACKAGE@VERSION would need the repository again
		duet = fmt.Sprintf("go run -C %q ./appliance/duet", tree.Dir)
	}
	return fmt.Sprintf(`
The pair and the load go on until Ctrl-C. Commands for another terminal, in the directory of this project:

  Duet's page: https://%s/ (host a) and https://%s/ (host b); the password is %s
  (the hosts made their certificates themselves, so the browser warns)

  The command line:
    export DUET_HOST=%s DUET_TOKEN=%s DUET_PEER=%s
    %s status

  The guest's console, where root's password is duet (Ctrl-] ends it):
    %s vm console %s

  The guest's Redis:
    redis-cli -h %s -p %s

  The power of host a fails, or that of host b:
    kill -9 %d
    kill -9 %d

  What the hosts print: %s
`, k.a, k.b, k.password, k.a, k.token, k.b, duet, duet, k.guest, host, port, k.pidA, k.pidB, strings.Join(k.logs, " "))
}

// keep leaves the pair running until ctx ends, and says how to reach it.
func (s *scenario) keep(ctx context.Context) {
	k := kept{password: s.pair.Lab.Password, token: s.pair.Token(), guest: s.pair.GuestName()}
	for _, f := range []struct {
		local  *string
		remote string
	}{
		{&k.a, fmt.Sprintf("%s:%d", s.pair.Host(pairlab.Names[0]).IP(), api.Port)},
		{&k.b, fmt.Sprintf("%s:%d", s.pair.Host(pairlab.Names[1]).IP(), api.Port)},
		{&k.redis, fmt.Sprintf("%s:%d", s.pair.GuestIP(), pairlab.RedisPort)},
	} {
		var err error
		if *f.local, err = s.pair.Lab.Net.Forward("127.0.0.1:0", f.remote); err != nil {
			s.out.say("%s can't be reached from here: %v", f.remote, err)
		}
	}
	for _, name := range pairlab.Names {
		h := s.pair.Host(name)
		k.logs = append(k.logs, h.ConsoleLog(), h.ProgramsLog())
	}
	k.pidA, k.pidB = s.pid(pairlab.Names[0]), s.pid(pairlab.Names[1])
	s.out.print(k.text())
	<-ctx.Done()
}

// pid is the process of a host's QEMU, 0 if there is none.
func (s *scenario) pid(name string) int {
	if h := s.pair.Host(name); h != nil && h.Machine() != nil {
		return h.Machine().PID()
	}
	return 0
}
