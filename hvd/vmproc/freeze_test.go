package vmproc

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/internal/guestagent"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vm"
	"github.com/duet-ft/duet/hvd/volume"
)

// answerAgent plays the engine's loop and qemu-guest-agent, until the guest has got a command.
func answerAgent(t *testing.T, g *guest, command, reply string) {
	t.Helper()
	request := regexp.MustCompile(`"id":(\d+)}}\n{"execute":"` + command + `"}`)
	until(t, command, func() (got bool) {
		for _, in := range g.Left() {
			if err := machine.Deliver(g.board(), in); err != nil {
				t.Fatal(err)
			}
			if m := request.FindSubmatch(in.Data); m != nil {
				g.rim.Effect(board.Effect{Kind: board.AgentData, Data: fmt.Appendf(nil, "\xff{\"return\":%s}\n{\"return\":%s}\n", m[1], reply)})
				got = true
			}
		}
		return got
	})
}

// TestFreezeOutlivesItsHost has only the machine's state get from one host to the other.
func TestFreezeOutlivesItsHost(t *testing.T) {
	memory, err := mem.New(1 << 20)
	if err != nil {
		t.Fatal(err)
	}
	defer memory.Close()
	newHost := func(state []byte) *guest {
		g := liveRim(t, volume.NewMemory(64, volume.SectorSize).Session("a"), func([]byte) {}).g
		b, err := board.New(board.Config{CID: 3, CPUs: 1, Offloads: true}, memory)
		if err == nil && state != nil {
			err = b.Restore(state)
		}
		if err != nil {
			t.Fatal(err)
		}
		g.smp = &smp.Machine{Memory: memory, Board: b}
		g.Engine = vm.NewCheckpointing(g.smp, g.rim, vm.Config{})
		g.rim.agents.Start(b.AgentPort())
		g.rim.Effect(board.Effect{Kind: board.AgentOpened})
		return g
	}
	first, frozen, note := newHost(nil), make(chan struct{}), make(chan string)
	go func() {
		unfrozen, _ := first.whileFrozen(t.Context(), func(context.Context) error {
			close(frozen)
			<-first.ctx.Done()
			return nil
		})
		note <- unfrozen
	}()
	answerAgent(t, first, "guest-fsfreeze-status", `"thawed"`)
	answerAgent(t, first, "guest-fsfreeze-freeze", "1")
	<-frozen
	state, err := first.board().State()
	if first.cancel(); err != nil || <-note == "" {
		t.Fatalf("a backup counts as frozen though its host has lost the guest: %v", err)
	}
	answerAgent(t, newHost(state), "guest-fsfreeze-thaw", "1")
}

func TestNoteSaysHowToGetAnAgent(t *testing.T) {
	for offloads, want := range map[bool]string{true: "install and start qemu-guest-agent", false: "restart the guest"} {
		g := liveRim(t, volume.NewMemory(64, volume.SectorSize).Session("a"), func([]byte) {}).g
		g.made.Board.Offloads = offloads
		g.rim.agents = guestagent.New(g.ctx, guestagent.Config{HasVsock: func(context.Context) bool { return false }})
		note, err := g.whileFrozen(t.Context(), func(context.Context) error { return errLeft })
		if !strings.HasPrefix(note, "no guest agent answers; ") || !strings.Contains(note, want) || !errors.Is(err, errLeft) {
			t.Errorf("%q, %v", note, err)
		}
	}
}
