package daemon

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/volume"
)

// TestRenameWhilePolled renames a VM again and again while both hosts read the volume all the time.
// The partner isn't told, as one of an older release wouldn't be.
func TestRenameWhilePolled(t *testing.T) {
	a, b := newHost(t, goodConfig), newHost(t, goodConfig)
	b.write(t, strings.Replace(goodConfig, `"name": "a"`, `"name": "c"`, 1))
	b.mem, a.opt.Poll = a.mem, time.Millisecond
	a.fault = func(op volume.Op, _ uint64, _ int) volume.Fault {
		if op == volume.OpSync { // a slow volume, so that polls fall between the commit and the release
			time.Sleep(5 * time.Millisecond)
		}
		return volume.Fault{}
	}
	v, ctx := a.format(t), deadline(t)
	web := definition("web", 64)
	web.Start = &volume.Start{After: []string{"db0"}}
	for _, def := range []volume.Definition{definition("db0", 64), web} {
		if _, err := define.Create(ctx, v, def); err != nil {
			t.Fatal(err)
		}
	}
	a.start(t)
	c := a.client(t, "s3cret")
	a.eventually(t, "the disks are ready", func() bool { return a.count("is filled with zeros") == 2 })
	b.start(t)
	a.eventually(t, "db0 is free", func() bool { vm, err := c.VM(ctx, "db0"); return err == nil && vm.DiskWork == nil })
	for _, r := range []struct {
		old, name string
		want      api.Reason
	}{{"db0", "web", api.ReasonExists}, {"db0", "DB", api.ReasonInvalid}, {"db0", "", api.ReasonInvalid}, {"none", "db", api.ReasonNotFound}} {
		var refusal *api.Error
		if _, err := c.Rename(ctx, r.old, r.name); !errors.As(err, &refusal) || refusal.Reason != r.want {
			t.Errorf("%+v: %v", r, err)
		}
	}
	for i := range 10 {
		if _, err := c.Rename(ctx, fmt.Sprint("db", i), fmt.Sprint("db", i+1)); err != nil {
			t.Fatal(err)
		}
	}
	if n := a.count("when the host that did so died"); n > 0 {
		t.Errorf("the host took its own hold for a dead one's, %d times", n)
	}
	other := b.client(t, "s3cret")
	b.eventually(t, "the other host follows", func() bool {
		list, _ := other.VMs(ctx)
		return len(list) == 2 && list[0].Name == "db10" && slices.Equal(list[1].Start.After, []string{"db10"})
	})
}
