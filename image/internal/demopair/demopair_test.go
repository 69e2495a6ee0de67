package demopair

import (
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestDemoIsFound(t *testing.T) {
	t.Setenv("DUET_CACHE", t.TempDir())
	path, _ := socket()
	killed, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		t.Fatal(err)
	}
	killed.SetUnlinkOnClose(false)
	killed.Close()
	if _, err := Find(); !errors.Is(err, ErrNone) {
		t.Errorf("with the socket of a killed demo: %v", err)
	}

	pair := Pair{Hosts: map[string]string{"a": "127.0.0.1:1"}, Password: "secret"}
	calls := make(chan string, 2)
	stop, err := Serve(pair, func(host string, frozen bool) error {
		calls <- fmt.Sprint(host, " ", frozen)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Serve(Pair{}, nil); err == nil {
		t.Error("a second demo took the socket")
	}
	for _, host := range []string{"c", "a"} {
		demo, err := Find()
		if err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(pair, demo.Pair); d != "" {
			t.Error(d)
		}
		if err := demo.Freeze(host); (err == nil) != (host == "a") {
			t.Fatalf("freezing host %s: %v", host, err)
		}
		if host == "a" && (<-calls != "a true" || len(calls) > 0) {
			t.Error("host a isn't frozen")
		}
		demo.Close()
	}
	if got := <-calls; got != "a false" {
		t.Errorf("after the connection's end: %s", got)
	}
	stop()
	if _, err := Find(); !errors.Is(err, ErrNone) {
		t.Errorf("after the demo's end: %v", err)
	}
}
