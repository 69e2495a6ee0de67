// Package proxy sends a host's HTTP requests through the pair's proxy, except those for the LAN.
//
// Like HTTP_PROXY in other programs, the setting applies to a whole process. Its file is read for
// each request, so that a change applies at once in all of a host's programs.
package proxy

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpproxy"
)

const (
	// Behind a proxy, queries for outside names may never be answered. So the wait is short, and its
	// result is cached.
	lookupLimit = 3 * time.Second
	cacheFor    = time.Minute
	maxCached   = 64
)

var current atomic.Pointer[router]

// Use makes this process follow the proxy.json beside a host.json.
func Use(config string) {
	current.Store(&router{config: config, lookup: net.DefaultResolver.LookupNetIP, networks: net.InterfaceAddrs})
}

// For is an http.Transport's Proxy. There is no proxy before Use.
func For(request *http.Request) (*url.URL, error) {
	if r := current.Load(); r != nil {
		return r.route(request.URL)
	}
	return nil, nil
}

// Transport returns a copy of http.DefaultTransport that uses the proxy.
func Transport() *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.Proxy = For
	return t
}

// Client takes the place of http.DefaultClient.
var Client = &http.Client{Transport: Transport()}

type router struct {
	config   string
	lookup   func(ctx context.Context, network, host string) ([]netip.Addr, error)
	networks func() ([]net.Addr, error)

	mu      sync.Mutex
	cached  map[string]bool // the results of onLAN
	expires time.Time
}

func (r *router) route(to *url.URL) (*url.URL, error) {
	s, err := Load(r.config)
	if err == nil && s.URL == "" || r.cachedOnLAN(to.Hostname()) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("proxy.json can't be used, so set proxy again: %w", err)
	}
	rules := httpproxy.Config{HTTPProxy: s.URL, HTTPSProxy: s.URL, NoProxy: strings.Join(s.Bypass, ",")}
	via, err := rules.ProxyFunc()(to)
	if via != nil && s.User != "" {
		via.User = url.UserPassword(s.User, s.Password)
	}
	return via, err
}

func (r *router) cachedOnLAN(host string) bool {
	r.mu.Lock()
	if time.Now().After(r.expires) || len(r.cached) >= maxCached {
		r.cached, r.expires = map[string]bool{}, time.Now().Add(cacheFor)
	}
	local, known := r.cached[host]
	r.mu.Unlock()
	if !known {
		local = r.onLAN(host)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.cached[host] = local
	}
	return local
}

// onLAN reports whether a name has no dot, or an address that is private or in a network of this host.
func (r *router) onLAN(host string) bool {
	if !strings.ContainsAny(host, ".:") {
		return true
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupLimit)
	defer cancel()
	addresses, _ := r.lookup(ctx, "ip", host) // the proxy may know a name that this host doesn't
	networks, _ := r.networks()               // without them, private addresses still count
	return slices.ContainsFunc(addresses, func(a netip.Addr) bool {
		return a.IsPrivate() || a.IsLoopback() || a.IsLinkLocalUnicast() || slices.ContainsFunc(networks, func(n net.Addr) bool {
			network, ok := n.(*net.IPNet)
			return ok && network.Contains(a.AsSlice())
		})
	})
}
