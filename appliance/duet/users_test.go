package main

import (
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/login"
)

// someUsers are those of a host in a test.
func someUsers(t *testing.T) *login.Users {
	t.Helper()
	users, _ := login.NewUsers(nil, func([]byte) error { return nil })
	if _, err := users.Add(time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC), api.User{Name: "monitor", Role: api.RoleViewer}); err != nil {
		t.Fatal(err)
	}
	return users
}

// TestUserOfPair adds a user to both hosts, uses its token on each, and removes it.
func TestUserOfPair(t *testing.T) {
	a, b := serve(t, &host{}), serve(t, &host{})
	both := append(a.flags(), "--peer", b.address, "--peer-fingerprint", b.fingerprint)
	duet := func(flags []string, line ...string) (string, error) {
		var out bytes.Buffer
		err := run(t.Context(), slices.Concat(flags, line), nil, &out, io.Discard)
		return strings.TrimSpace(out.String()), err
	}
	token, err := duet(both, "user", "add", "anna", "viewer")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []served{a, b} {
		if _, err := duet(s.flags(), "--token", token, "vms"); err != nil {
			t.Error(err)
		}
		if _, err := duet(s.flags(), "--token", token, "start", "db"); err == nil || !strings.Contains(err.Error(), "user anna is a viewer") {
			t.Errorf("a viewer starts a VM: %v", err)
		}
	}
	if _, err := duet(a.flags(), "user", "remove", "anna"); err != nil {
		t.Fatal(err)
	}
	if _, err := duet(both, "user", "add", "anna", "operator"); err == nil || !strings.Contains(err.Error(), "on this host only") {
		t.Errorf("a user that the other host has already: %v", err)
	}
	if out, err := duet(both, "user", "remove", "anna"); err != nil || out != "user anna is removed from both hosts" {
		t.Errorf("%s, %v", out, err)
	}
	if out, err := duet(b.flags(), "users"); err != nil || strings.Contains(out, "anna") || !strings.Contains(out, "monitor  viewer  2026-01-02 15:04:05") {
		t.Errorf("%s, %v", out, err)
	}
	var bert api.User
	if out, err := duet(both, "user", "add", "bert", "viewer", "--json"); err != nil || json.Unmarshal([]byte(out), &bert) != nil || bert.Name != "bert" {
		t.Errorf("with --json: %s, %v", out, err)
	} else if _, err := duet(b.flags(), "--token", bert.Token, "vms"); err != nil {
		t.Error(err)
	}
	if _, err := duet(both, "user", "remove", "anna"); err == nil || !strings.Contains(err.Error(), "there is no user") {
		t.Errorf("a user that neither host has: %v", err)
	}
}
