package main

import (
	"net"
	"strings"
	"testing"
)

// The tests of hvd/internal/witness run duet witness itself.
func TestWitnessAddresses(t *testing.T) {
	for text, want := range map[string]string{
		"8000": ":8000", "192.0.2.7": "192.0.2.7:7444", "2001:db8::7": "[2001:db8::7]:7444", ":1": ":1",
	} {
		if got := listenAddress(text); got != want {
			t.Errorf("--listen %s: %s", text, got)
		}
	}
	var own []net.Addr
	for _, ip := range []string{"127.0.0.1", "fe80::1", "2001:db8::7", "192.0.2.7"} {
		own = append(own, &net.IPNet{IP: net.ParseIP(ip)})
	}
	for want, own := range map[string][]net.Addr{"192.0.2.7:1 [2001:db8::7]:1": own, "ADDRESS:1": own[:2]} {
		if got := strings.Join(witnessAddresses(&net.TCPAddr{IP: net.IPv6zero, Port: 1}, own), " "); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
