package main

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/appliance/netcfg/lease"
	"github.com/duet-ft/duet/appliance/netcfg/plan"
)

// router gives one address for an hour, while it works.
type router struct {
	sync.Mutex // the test holds it, but while time passes

	dead, refuses bool
	taken         bool // somebody else has the address
	last, has     bool // the host knows its last address, and has it
	asked         int
}

func (r *router) where() string { return plan.Bridge }

func (r *router) address() string {
	r.Lock()
	defer r.Unlock()
	if r.last {
		return "192.0.2.10/24"
	}
	return ""
}

func (r *router) ask(_ context.Context, q lease.Question) (lease.Answer, error) {
	r.Lock()
	defer r.Unlock()
	r.asked++
	switch {
	case q == lease.Probe && r.taken:
		return lease.Answer{Kind: lease.Taken}, errors.New("a printer has it")
	case q == lease.Probe:
		return lease.Answer{}, nil
	case r.dead:
		return lease.Answer{}, errors.New("no answer")
	case r.refuses:
		return lease.Answer{Kind: lease.Refused}, errors.New("it is somebody else's")
	}
	r.last, r.has = true, true
	return lease.Answer{Kind: lease.Granted, Renew: time.Hour / 2, Expire: time.Hour}, nil
}

func (r *router) do(d lease.Do) error {
	r.Lock()
	defer r.Unlock()
	switch d {
	case lease.Use:
		r.has = true
	case lease.Leave:
		r.has = false
	case lease.Forget:
		r.last, r.has = false, false
	}
	return nil
}

// found is what a check of the host says about DHCP.
func found(t *testing.T, f *findings) string {
	t.Helper()
	w := httptest.NewRecorder()
	f.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/netcfg/check", nil))
	if w.Code != http.StatusOK {
		t.Fatalf("%d: %s", w.Code, w.Body)
	}
	return strings.TrimSpace(w.Body.String())
}

// TestRouterDies has the network's router die for a week, and come back, and then take the address away.
func TestRouterDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		r, check := &router{}, &findings{}
		r.Lock()
		go keepLease(ctx, r, check)
		later := func(d time.Duration) {
			r.Unlock()
			defer r.Lock()
			time.Sleep(d)
			synctest.Wait()
		}
		if later(24 * time.Hour); !r.has || r.asked < 48 || r.asked > 50 {
			t.Errorf("after a day: has an address %v, asked %d times", r.has, r.asked)
		}
		if got := found(t, check); got != "[]" {
			t.Errorf("found %s, while all is well", got)
		}
		r.dead = true
		if later(7 * 24 * time.Hour); !r.has || !strings.Contains(found(t, check), "goes on with its last address, 192.0.2.10/24") {
			t.Errorf("without a router: has an address %v, found %s", r.has, found(t, check))
		}
		r.taken = true
		if later(2 * time.Minute); r.has || !strings.Contains(found(t, check), "is somebody else's: a printer has it") {
			t.Errorf("with a printer that has the address: has it, too, %v, found %s", r.has, found(t, check))
		}
		r.taken = false
		if later(2 * time.Minute); !r.has {
			t.Error("the printer is gone, and the host without an address")
		}
		r.dead = false
		later(2 * time.Minute)
		r.asked = 0
		if later(2 * time.Hour); !r.has || r.asked != 4 || found(t, check) != "[]" {
			t.Errorf("with the router back: has an address %v, asked %d times, found %s", r.has, r.asked, found(t, check))
		}
		r.refuses = true
		if later(time.Hour); r.has {
			t.Error("the host keeps an address that the server refuses")
		}
		r.Unlock()
		cancel()
		synctest.Wait()
	})
}
