package warden

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

// uplinkEvery is how often the uplink is looked at in case a report of the kernel's was lost.
const uplinkEvery = 10 * time.Second

// Uplink waits until the state of the way from the bridge to the switches isn't seen, and returns
// it. A state is only good for comparing, and never empty.
func (c *Client) Uplink(ctx context.Context, seen string) (string, error) {
	return ask(ctx, c, callUplink, seen)
}

func awaitUplink(ctx context.Context, seen string) (string, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	changed, updates := make(chan struct{}, 1), make(chan netlink.LinkUpdate)
	if seen != "" && netlink.LinkSubscribe(updates, ctx.Done()) == nil {
		go func() {
			for u := range updates {
				if !isVMTap(u.Link) && len(changed) == 0 {
					changed <- struct{}{}
				}
			}
		}()
	}
	for {
		wait := uplinkEvery
		if links, err := netlink.LinkList(); err != nil {
			wait = 100 * time.Millisecond // a change has interrupted the list
		} else if now := uplinkOf(links); now != seen {
			return now, nil
		}
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case <-changed:
		case <-time.After(wait):
		}
	}
}

func isVMTap(l netlink.Link) bool { return strings.HasPrefix(l.Attrs().Name, "duet") }

// uplinkOf describes what lies below the bridge: which interfaces have a carrier, and which NICs
// of a bond are active.
func uplinkOf(links []netlink.Link) string {
	state := "uplink"
	i := slices.IndexFunc(links, func(l netlink.Link) bool { return l.Attrs().Name == hostcfg.Bridge })
	if i < 0 {
		return state
	}
	for above := []netlink.Link{links[i]}; len(above) > 0; above = above[1:] {
		top := above[0].Attrs()
		for _, l := range links {
			a := l.Attrs()
			carries := above[0].Type() == "vlan" && top.ParentIndex == a.Index
			if isVMTap(l) || a.MasterIndex != top.Index && !carries {
				continue
			}
			above = append(above, l)
			state += fmt.Sprintf(", %d %t", a.Index, a.RawFlags&unix.IFF_LOWER_UP != 0)
			if nic, ok := a.Slave.(*netlink.BondSlave); ok {
				state += " " + nic.State.String()
			}
		}
	}
	return state
}
