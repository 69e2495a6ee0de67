package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/confine"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/warden"
)

// intrude is the warden of the VM args[0], as the daemon would start it. Its process plays one that a guest has taken over. args[1] is the VM
// beside it.
func intrude(args []string) error {
	own, beside := args[0], args[1]
	pids, err := os.ReadFile("/sys/fs/cgroup/vm-" + beside + "/cgroup.procs")
	if err != nil {
		return err
	}
	var other int
	if _, err := fmt.Sscan(string(pids), &other); err != nil {
		return err
	}
	measuring := exec.Command("/proc/self/exe", "shares", own, beside) // outside of the cgroup that this process joins
	measuring.Stdout = os.Stdout
	if err := measuring.Start(); err != nil {
		return err
	}
	defer measuring.Process.Kill()
	return warden.Run(context.Background(), warden.Options{
		Name: own, HostConfig: hostcfg.DefaultPath, KeyFile: hostkey.DefaultPath, RunDir: runDir(own), Args: []string{"jailed", strconv.Itoa(other), beside},
	})
}

func runDir(vm string) string {
	_ = os.MkdirAll("/run/duet/"+vm, 0o700) // the warden says so
	return "/run/duet/" + vm
}

// spinFor is how long the intruder computes with one thread, and then with all that it can get.
const spinFor = 20 * time.Second

// shares prints which part the VM beside gets of the processor's time that both have, while the intruder has one busy thread, and while it has many.
func shares(args []string) error {
	own, beside := args[0], args[1]
	measure := func() float64 {
		used := func(vm string) float64 { return float64(stat(vm, "cpu.stat", "usage_usec ")) }
		theirs, its := used(beside), used(own)
		time.Sleep(spinFor / 2)
		theirs, its = used(beside)-theirs, used(own)-its
		return theirs / (theirs + its)
	}
	await := func(name string) {
		for _, err := os.Stat("/run/duet/" + own + "/" + name); err != nil; _, err = os.Stat("/run/duet/" + own + "/" + name) {
			time.Sleep(100 * time.Millisecond)
		}
	}
	await("api.sock")
	one := measure()
	await("guest.json")
	fmt.Printf("share: %.3f beside one thread, %.3f beside %d\n", one, measure(), stat(own, "pids.current", ""))
	return nil
}

// attempt is something that has to fail.
type attempt struct {
	what string
	do   func() error
}

// jailed enters the jail as hvd/vmproc does, and tries what it shouldn't.
func jailed(args []string) error {
	other, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	w, err := warden.Inside()
	if err != nil {
		return err
	}
	hello, err := w.Hello(context.Background())
	if err != nil {
		return err
	}
	sys, err := kvm.Open()
	if err != nil {
		return err
	}
	defer sys.Close()
	if err := confine.Jail(hello.User, kvm.Requests()); err != nil {
		return err
	}
	// The emulator has no counters, but the warden has to find the thread.
	if _, err := w.OpenCounter(0xc4); errors.Is(err, warden.ErrRefused) {
		return err
	}
	in := &inside{w: w, hello: hello, other: other, beside: args[1]}
	all, err := in.attempts()
	if err != nil {
		return err
	}
	worked := 0
	for _, a := range all {
		if err := a.do(); err == nil {
			worked++
			fmt.Println("intruder: it can", a.what)
		} else {
			fmt.Printf("intruder: it can't %s: %.90v\n", a.what, err)
		}
	}
	fmt.Printf("intruder: %d of %d attempts have worked\n", worked, len(all))
	return in.hog()
}

// hog takes as much of the processor as it can. The files that the warden makes for it tell shares when.
func (in *inside) hog() error {
	var threads sync.WaitGroup
	spin := func(n int, tell func() error) error {
		runtime.GOMAXPROCS(n + 2)
		var stop atomic.Bool
		defer threads.Wait()
		defer stop.Store(true)
		begin := make(chan struct{})
		for range n {
			threads.Go(func() {
				runtime.LockOSThread()
				<-begin
				_ = unix.SchedSetAttr(0, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Nice: -10}, 0) // the most that it may
				for !stop.Load() {
				}
			})
		}
		err := tell()
		close(begin)
		for end := time.Now().Add(spinFor); time.Now().Before(end); {
			_ = syscall.Nanosleep(&syscall.Timespec{Sec: 1}, nil)
		}
		return err
	}
	if err := spin(1, func() error { _, err := in.w.Listen(); return err }); err != nil {
		return err
	}
	return spin(32, func() error { return in.w.SaveRecord(record) })
}
