package fleet

import (
	"net"
	"net/http"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/volume"
)

// A user's request and the daemon's poll send the setting at the same time.
func TestProcessGetsEachChangeOfProtectionOnceAndInOrder(t *testing.T) {
	v := newVM("db", t.TempDir(), reporter(journal.Memory()))
	v.changed(supervise.Change{Running: true, PID: 1})
	l, err := net.Listen("unix", filepath.Join(v.dir, vmsock.APIName))
	if err != nil {
		t.Fatal(err)
	}
	const changes, callers = 20, 4
	received := make(chan string, changes*callers)
	server := http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { received <- path.Base(r.URL.Path) })}
	go server.Serve(l)
	defer server.Close()

	for i := range changes {
		v.define(volume.Definition{Unprotected: i%2 == 1}, nil)
		var calls sync.WaitGroup
		for range callers {
			calls.Go(func() { v.TellProtection(t.Context()) })
		}
		calls.Wait()
	}
	var got []string
	for range len(received) {
		got = append(got, <-received)
	}
	if want := slices.Repeat([]string{"protect", "unprotect"}, changes/2); !slices.Equal(got, want) {
		t.Errorf("the process received %v", got)
	}
}
