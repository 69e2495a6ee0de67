package upkeep

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestStartOrder(t *testing.T) {
	got := StartOrder(map[string][]string{
		"app": {"db"}, "a-proxy": {"dns", "app"}, "db": {"dns"}, "dns": nil, "mail": {"dns"},
		"orphan": {"deleted"}, "wiki": nil,
	})
	if want := "dns orphan wiki db mail app a-proxy"; strings.Join(got, " ") != want {
		t.Errorf("%v, want %s", got, want)
	}
	if got := StartOrder(map[string][]string{"a": {"b"}, "b": {"a"}}); len(got) != 2 {
		t.Errorf("a cycle: %v", got)
	}
}

// TestQueue plays scripts of "second VM phase ticket > grants". The order is a, b, c, d.
func TestQueue(t *testing.T) {
	for name, script := range map[string]string{
		"one VM begins at once": `
			0 b expected 0
			0 a waits 1 > a1`,
		"two at a time, in order": `
			0 a waits 1 > a1
			0 b waits 1 > b1
			0 d waits 1
			0 c waits 1
			0 a sends 1
			0 b sends 1
			1 b - 1 > c1
			1 a - 1 > d1`,
		"later VMs yield to one that is about to ask": `
			0 a expected 0
			0 c waits 1
			1 b waits 1
			1 a waits 1 > a1 b1`,
		"but not for long": `
			0 a expected 0
			5 b waits 1
			6 b waits 1
			7 b waits 1 > b1`,
		"longer while VMs keep coming, and not for ever": `
			0 a expected 0
			0 b waits 1
			1 c waits 1
			2 b waits 1
			9 d waits 1
			10 d waits 2 > b1`,
		"a lost grant is repeated, and keeps its slot": `
			0 a waits 1 > a1
			0 b waits 1 > b1
			0 c waits 1
			1 b waits 1 > b1`,
		"a new wait needs a new turn": `
			0 c waits 1 > c1
			0 d waits 1 > d1
			0 a waits 1
			1 d waits 2 > a1`,
		"a failed transfer frees its slot": `
			0 a sends 1
			0 b sends 1
			0 c waits 1
			2 a expected 1 > c1`,
		"a process that hangs loses its slot, a slow transfer doesn't": `
			0 a sends 1
			0 b waits 1 > b1
			29 a sends 1
			29 c waits 1
			29 d waits 1
			30 d waits 1 > c1`,
		"a process that lies has one slot": `
			0 a waits 1 > a1
			0 a waits 2 > a2
			0 a sends 7
			0 b nonsense 1
			0 c waits 1 > c1
			0 d waits 1
			0 c - 1 > d1`,
	} {
		var q Queue
		for line := range strings.Lines(strings.TrimSpace(script)) {
			told, want, _ := strings.Cut(strings.TrimSpace(line), " > ")
			var at time.Duration
			var vm string
			var p Place
			if _, err := fmt.Sscan(told, &at, &vm, &p.Phase, &p.Ticket); err != nil {
				t.Fatal(err)
			}
			p.Phase = Phase(strings.Trim(string(p.Phase), "-"))
			q.Tell(at*time.Second, vm, p)
			var got []string
			for _, g := range q.Next(at*time.Second, []string{"a", "b", "c", "d"}) {
				got = append(got, fmt.Sprint(g.VM, g.Ticket))
			}
			if strings.Join(got, " ") != want {
				t.Errorf("%s: after %q come %v, want [%s]", name, told, got, want)
			}
		}
	}
}
