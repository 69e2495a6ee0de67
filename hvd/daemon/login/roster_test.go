package login

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/tier"
)

func must(t testing.TB, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// exchange merges in both directions at once, after which both hosts must agree.
func exchange(t testing.TB, a, b *Users) {
	t.Helper()
	ofA, ofB := a.File(), b.File()
	must(t, a.Merge(ofB), b.Merge(ofA))
	agreed := a.File()
	if must(t, a.Merge(ofA), a.Merge(ofB)); !bytes.Equal(agreed, b.File()) || !bytes.Equal(agreed, a.File()) {
		t.Fatalf("%s\nand %s\nmerge to\n%s\nand %s\nand once more to %s", ofA, ofB, agreed, b.File(), a.File())
	}
}

// roleOf is the role of a token, or empty.
func roleOf(u *Users, token string) string {
	user, _ := u.find(sha256.Sum256([]byte(token)))
	return user.Role
}

// released is a host with a users.json of release d9dcef3f. Each user is "NAME ROLE TOKEN".
func released(t *testing.T, users ...string) *Users {
	for i, u := range users {
		f := strings.Fields(u)
		users[i] = fmt.Sprintf(`{"name": %q, "role": %q, "added": "2026-01-02T15:04:05Z", "token_sha256": "%x"}`, f[0], f[1], sha256.Sum256([]byte(f[2])))
	}
	return (&kept{file: []byte(`{"users": [` + strings.Join(users, ",\n") + "]}")}).open(t)
}

// TestReleasedUsers joins the users that two hosts kept separately.
func TestReleasedUsers(t *testing.T) {
	a := released(t, "anna viewer A1", "bert operator B", "carl viewer C", "dora viewer D", "fred viewer F1")
	b := released(t, "anna operator A2", "bert viewer B", "ed operator D", "fred operator F2")
	must(t, a.Remove("fred")) // before a has heard of his other token
	exchange(t, a, b)
	for token, want := range map[string]string{"A1": "viewer", "A2": "operator", "B": "viewer", "C": "viewer", "D": "viewer", "F1": "", "F2": ""} {
		if got := roleOf(b, token); got != want {
			t.Errorf("token %s has the role %q, want %q", token, got, want)
		}
	}
	must(t, b.Remove("anna"))
	if exchange(t, a, b); roleOf(a, "A1")+roleOf(a, "A2") != "" {
		t.Error("a removed user keeps a token")
	}
}

// TestLargestFile checks it against the limits of a backup and of release d9dcef3f.
func TestLargestFile(t *testing.T) {
	var all []entry
	for i := range maxTokens + maxRemoved {
		e := entry{Name: fmt.Sprintf("%032d", i), Added: time.Unix(1e9, 0).UTC(), Generation: 1e6}
		if i >= maxRemoved {
			e.Role, e.SHA256 = api.RoleOperator, fmt.Sprintf("%064d", i)
		}
		all = append(all, e)
	}
	file, err := resolve(all, time.Unix(1, 0)).encode()
	var old struct{ Users []api.User }
	must(t, err, json.Unmarshal(file, &old))
	if len(file) > 128<<10 || len(old.Users) != MaxUsers || slices.ContainsFunc(old.Users, func(u api.User) bool { return u.Role == "" }) {
		t.Errorf("%d bytes, and %d users for the older release", len(file), len(old.Users))
	}
	full := (&kept{file: file}).open(t)
	if err := full.Merge(released(t, "anna viewer A").File()); err == nil || len(full.List()) != maxTokens {
		t.Errorf("one token too many: %v, %d users", err, len(full.List()))
	}
}

func TestMergeOnFullDisk(t *testing.T) {
	k := &kept{}
	a, b := (&kept{}).open(t), k.open(t)
	anna := add(t, a, "anna", api.RoleViewer)
	exchange(t, a, b)
	must(t, a.Remove("anna"))
	k.full = true
	if err := b.Merge(a.File()); err == nil || roleOf(b, anna.Token) != "" {
		t.Errorf("%v, and anna is %q", err, roleOf(b, anna.Token))
	}
	k.full = false
	if must(t, b.Merge(a.File())); roleOf(k.open(t), anna.Token) != "" {
		t.Error("the removal isn't saved once there is room")
	}
}

// churn adds and removes more users than tombstones are kept, a second apart.
func churn(t *testing.T, u *Users, now time.Time) {
	r := u.now()
	all := slices.Clone(r.entries)
	for i := range maxRemoved + 1 {
		at := later(now, r.forgotten).Add(time.Duration(i+1) * time.Second).UTC()
		all = append(all, entry{Name: fmt.Sprintf("gone-%d-%d", now.Unix(), i), Added: at, Generation: 1})
	}
	must(t, u.change(func(roster) (roster, error) { return resolve(all, r.forgotten), nil }))
}

func TestForgottenRemoval(t *testing.T) {
	a := released(t, "anna operator A", "bert viewer B")
	backup, now := a.File(), time.Now()
	must(t, a.removeAt(now, "anna"))
	churn(t, a, now)
	if bytes.Contains(a.File(), []byte("anna")) {
		t.Fatal("the tombstone is still there")
	}
	again := add(t, a, "anna", api.RoleViewer) // by a clock that is decades behind
	for _, file := range [][]byte{backup, nil} {
		b := (&kept{file: file}).open(t)
		if exchange(t, a, b); roleOf(b, "A") != "" || roleOf(b, "B") == "" || roleOf(b, again.Token) == "" {
			t.Errorf("after a merge with %s: %+v", file, b.List())
		}
	}
}

// TestRandomHistories has two hosts with random clocks change users, meet, and lose their state.
func TestRandomHistories(t *testing.T) {
	tier.OneGoroutine(t)
	for seed := range uint64(200) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { randomHistory(t, seed) })
	}
}

func randomHistory(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	hosts := [2]*Users{(&kept{}).open(t), (&kept{}).open(t)}
	backups := [2][][]byte{{nil}, {nil}} // nil: the host is replaced
	var users []api.User
	revoked := map[string]bool{} // tokens that were removed
	touched := map[string]bool{} // names that were removed at some time
	forgets := seed%20 == 0
	for range 60 {
		i, name := random.IntN(2), fmt.Sprint("user", random.IntN(8))
		h, clock := hosts[i], time.Unix(random.Int64N(4e9), 0)
		switch n := random.IntN(20); {
		case n < 7:
			role := []string{api.RoleViewer, api.RoleOperator}[random.IntN(2)]
			if user, err := h.Add(clock, api.User{Name: name, Role: role, Token: fmt.Sprintf("%020d", len(users))}); err == nil {
				users = append(users, user)
			}
		case n < 11:
			for _, u := range users {
				revoked[u.Token] = revoked[u.Token] || u.Name == name && roleOf(h, u.Token) != ""
			}
			touched[name] = h.removeAt(clock, name) == nil || touched[name]
		case n < 14:
			must(t, h.Merge(hosts[1-i].File()))
		case n < 16:
			backups[i] = append(backups[i], h.File())
		case n < 18: // what only this host knows would be lost, so the partner hears of it first
			exchange(t, h, hosts[1-i])
			hosts[i] = (&kept{file: backups[i][random.IntN(len(backups[i]))]}).open(t)
			must(t, hosts[i].Merge(hosts[1-i].File()))
		case forgets:
			churn(t, h, clock)
		}
	}
	exchange(t, hosts[0], hosts[1])
	for _, u := range users {
		switch role := roleOf(hosts[0], u.Token); {
		case role != "" && (revoked[u.Token] || role != u.Role):
			t.Errorf("%+v is %s; removed: %t", u, role, revoked[u.Token])
		case role == "" && !touched[u.Name] && !forgets:
			t.Errorf("%+v is lost", u)
		}
	}
}
