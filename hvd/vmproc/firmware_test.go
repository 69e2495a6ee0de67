package vmproc

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/board"
)

// TestVariablesAreSaved: at once when the guest goes live, few times for many changes, and again when the volume is back.
func TestVariablesAreSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var v variables
		var saved []string
		away, troubles := make(chan error, 3), 0
		v.change(board.Effect{Kind: board.Programmed, Data: []byte("\x00\x00\x00\x00no")}) // of a copy that isn't live
		v.begin(ctx, []byte("...."), func(_ context.Context, b []byte) error {
			if len(away) > 0 {
				return <-away
			}
			saved = append(saved, string(b))
			return nil
		}, func(error) { troubles++ })
		v.drain(ctx)
		for range cap(away) {
			away <- errors.New("the volume is away")
		}
		for i := range byte(3) {
			v.change(board.Effect{Kind: board.Programmed, Data: []byte{i, 0, 0, 0, 'a' + i}})
		}
		if v.idle() {
			t.Error("a switchover wouldn't wait for the changes")
		}
		v.drain(ctx)
		time.Sleep(time.Hour)
		cancel()
		v.saver.Wait()
		if !slices.Equal(saved, []string{"....", "abc."}) || troubles != 1 {
			t.Errorf("saved %q, and told of trouble %d times", saved, troubles)
		}
	})
}
