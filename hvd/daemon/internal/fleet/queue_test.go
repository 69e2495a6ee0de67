package fleet

import (
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

// TestDeathFreesSlot has three processes wait for a turn, and ends one of the two that get it.
func TestDeathFreesSlot(t *testing.T) {
	f := New(Config{RunDir: t.TempDir(), Report: reporter(journal.Memory())})
	servers, admitted := map[string]*http.Server{}, make(chan string, 3)
	for _, name := range []string{"a", "b", "c"} {
		m := f.add(name)
		if err := prepare(m.dir); err != nil {
			t.Fatal(err)
		}
		l, err := net.Listen("unix", filepath.Join(m.dir, vmsock.APIName))
		if err != nil {
			t.Fatal(err)
		}
		mux := http.NewServeMux()
		mux.HandleFunc("GET /v1/vm/queue", func(w http.ResponseWriter, r *http.Request) {
			json.NewEncoder(w).Encode(upkeep.Place{Phase: upkeep.Waits, Ticket: 7})
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		})
		mux.HandleFunc("POST /v1/vm/admit/7", func(http.ResponseWriter, *http.Request) { admitted <- name })
		servers[name] = &http.Server{Handler: mux}
		defer servers[name].Close()
		go servers[name].Serve(l)
		go f.queue.follow(t.Context(), m.VM)
	}
	go f.AdmitTransfers(t.Context())
	first, second := <-admitted, <-admitted
	if len(admitted) > 0 {
		t.Fatal("all three were admitted")
	}
	servers[first].Close()
	if third := <-admitted; third == first || third == second {
		t.Errorf("%s, %s and %s were admitted", first, second, third)
	}
}
