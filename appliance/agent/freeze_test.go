package main

import (
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/appliance/agent/wire"
)

// fakeMounts has three file systems, and one that the administrator has frozen.
type fakeMounts struct {
	mu         sync.Mutex
	did        []string
	remembered []string
	rootTakes  time.Duration
	rootFails  error
}

func (*fakeMounts) Mounts() ([]string, error) {
	return []string{"/", "/admin", "/var", "/var/loop"}, nil
}

func (f *fakeMounts) note(what string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.did = append(f.did, what)
	return true
}

func (f *fakeMounts) Freeze(mount string) (bool, error) {
	if mount == "/" {
		if time.Sleep(f.rootTakes); f.rootFails != nil {
			return false, f.rootFails
		}
	}
	return mount != "/admin" && f.note("+"+mount), nil
}

func (f *fakeMounts) Thaw(mount string) bool   { return f.note("-" + mount) }
func (f *fakeMounts) Remember(mounts []string) { f.remembered = mounts }
func (f *fakeMounts) Remembered() []string     { return f.remembered }

func (f *fakeMounts) has(t *testing.T, want string) {
	t.Helper()
	synctest.Wait()
	f.mu.Lock() // Wait doesn't order this before a timer that is already set
	defer f.mu.Unlock()
	if strings.Join(f.did, " ") != want {
		t.Errorf("it did %v, want %s", f.did, want)
	}
	f.did = nil
}

const frozen, thawed = "+/var/loop +/var +/", "-/ -/var -/var/loop"

func connect(t *testing.T, sys System) net.Conn {
	host, guest := net.Pipe()
	go serveConn(guest, sys)
	t.Cleanup(func() { host.Close() })
	return host
}

func callFreeze(c net.Conn) (n int, err error) {
	err = wire.Call(c, wire.Freeze, wire.FreezeArguments{Seconds: 60}, &n)
	return n, err
}

func TestFreezeEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sys := &fakeSystem{}
		thaw := func(c net.Conn, want int) {
			var n int
			if err := wire.Call(c, wire.Thaw, nil, &n); err != nil || n != want {
				t.Errorf("%d thawed, want %d: %v", n, want, err)
			}
		}
		for name, end := range map[string]func(net.Conn){
			"thaw":     func(c net.Conn) { thaw(c, 3) },
			"failover": func(c net.Conn) { c.Close() },
			"timeout":  func(c net.Conn) { time.Sleep(time.Minute + 1); thaw(c, 0) },
		} {
			c, other := connect(t, sys), connect(t, sys)
			if n, err := callFreeze(c); n != 3 || err != nil {
				t.Fatalf("%s: %d frozen, %v", name, n, err)
			}
			if _, err := callFreeze(other); err == nil {
				t.Error("two connections have frozen")
			}
			thaw(other, 0)
			next := &fakeSystem{fakeMounts: fakeMounts{remembered: sys.remembered}} // had it been killed
			sys.has(t, frozen)
			thawRemembered(next)
			next.has(t, "-/ -/admin -/var -/var/loop")
			end(c)
			if sys.has(t, thawed); sys.remembered != nil {
				t.Errorf("%s: the next process would thaw %v", name, sys.remembered)
			}
		}
	})
}

func TestFailedFreezeLeavesNothingFrozen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, sys := range map[string]*fakeSystem{
			"+/var/loop +/var -/var -/var/loop":       {fakeMounts: fakeMounts{rootFails: errors.New("I/O error")}},
			"+/var/loop +/var -/var -/var/loop +/ -/": {fakeMounts: fakeMounts{rootTakes: 2 * time.Minute}},
		} {
			if n, err := callFreeze(connect(t, sys)); err == nil {
				t.Errorf("%d frozen", n)
			}
			sys.has(t, want)
		}
	})
}

const mountTable = `proc /proc proc rw 0 0
/dev/vda1 / ext4 rw 0 0
//server/share /mnt/share cifs rw 0 0
/dev/mapper/data /srv/my\040data\134040 xfs rw 0 0
/dev/vdc1 /mnt/ntfs fuseblk rw 0 0
/dev/loop0 /mnt/loop ext4 rw 0 0
/dev/vda1 /mnt/bind ext4 rw 0 0
`

func TestParseMounts(t *testing.T) {
	if got := parseMounts(mountTable); !slices.Equal(got, []string{"/", `/srv/my data\040`, "/mnt/loop"}) {
		t.Errorf("%q", got)
	}
}

func FuzzParseMounts(f *testing.F) {
	f.Add(mountTable)
	f.Fuzz(func(t *testing.T, table string) {
		if once, twice := parseMounts(table+"\n"), parseMounts(table+"\n"+table+"\n"); !slices.Equal(once, twice) {
			t.Errorf("a device is frozen twice: %q", twice)
		}
	})
}
