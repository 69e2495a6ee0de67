package vmproc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
)

// TestBarred has a VM go by its host's name where the target's list lacks its own, however the target shows that, and for no other reason.
func TestBarred(t *testing.T) {
	for _, c := range []struct {
		err  error
		want bool
	}{
		{nil, false},
		{&iscsi.LoginError{Class: 2, Detail: 2}, true},
		{&iscsi.LoginError{Class: 3, Detail: 1}, false},
		{&iscsi.CommandError{Status: 2, Sense: iscsi.Sense{Key: 5, Code: 0x25}}, true},
		{&iscsi.CommandError{Status: 2, Sense: iscsi.Sense{Key: 2, Code: 0x04}}, false},
		{volume.ErrNotDuet, true},
		{volume.ErrDamaged, false},
		{errors.New("no route to host"), false},
	} {
		if c.err != nil {
			c.err = fmt.Errorf("volume x: %w", c.err)
		}
		if got := barred(c.err); got != c.want {
			t.Errorf("%v: %v", c.err, got)
		}
	}
}

// overdueTarget has an overdue write from a time on, until a flush comes.
type overdueTarget struct {
	from     time.Time
	commands []string
}

func (o *overdueTarget) Overdue() bool {
	return time.Now().After(o.from) && !slices.Contains(o.commands, "flush")
}

func (o *overdueTarget) Write(_ context.Context, lba uint64, p []byte) error {
	o.commands = append(o.commands, fmt.Sprintf("write %d+%d, overdue %t", lba, len(p)/512, o.Overdue()))
	return nil
}

func (o *overdueTarget) Sync(context.Context) error {
	o.commands = append(o.commands, "flush")
	return nil
}

// TestOverdueWriteIsOvertaken also checks that the disk heartbeat's own sector stays untouched.
func TestOverdueWriteIsOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 80*time.Second)
		defer cancel()
		p, target := &Process{}, &overdueTarget{from: time.Now().Add(time.Minute)}
		p.share.Counter, p.share.BlockSize = 800, 512
		if p.watchTarget(ctx, target); !slices.Equal(target.commands, []string{"write 801+7, overdue true", "flush"}) {
			t.Errorf("%q", target.commands)
		}
	})
}
