package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// leaveEvery is how often a host that is drained is asked which VMs it still has.
const leaveEvery = 500 * time.Millisecond

// drain has all VMs leave the host, and waits until they have.
func drain(ctx context.Context, e env) error {
	request := e.client.Drain
	if e.on("force") {
		request = e.client.ForceDrain
	}
	h, err := request(ctx)
	if err != nil {
		return err
	}
	if h.Stuck != "" { // a user may see to that meanwhile
		fmt.Fprintln(e.notes, api.OneLine(h.Stuck))
	}
	look := time.NewTicker(leaveEvery)
	defer look.Stop()
	p := e.watch("host " + h.Name)
	defer p.end()
	for {
		list, err := e.client.VMs(ctx)
		if err != nil {
			return err
		}
		stay := staying(list)
		p.say("these VMs leave: " + strings.Join(stay, ", "))
		if len(stay) == 0 {
			p.end()
			_, err := fmt.Fprintf(e.out, "host %s is drained: no VM is left on it\n", h.Name)
			return err
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return fmt.Errorf("host %s is drained, but these VMs haven't left: %s; they leave as soon as the other host can take them",
				h.Name, strings.Join(stay, ", "))
		}
	}
}

// staying names the VMs that have a copy on the host, with its role.
func staying(list []api.VM) (names []string) {
	for _, v := range list {
		switch v.Here() {
		case api.HereNothing:
		case api.HereUnknown:
			names = append(names, v.Name+" (doesn't answer)")
		default:
			names = append(names, v.Name+" ("+v.Role+")")
		}
	}
	return names
}

// undrain lets VMs come to the host again.
func undrain(ctx context.Context, e env) error {
	h, err := e.client.Undrain(ctx)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(e.out, "host %s takes VMs again\n", h.Name)
	return err
}
