package reboot

import (
	"context"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/appliance/agent/wire"
	"github.com/duet-ft/duet/hvd/api"
)

// guest is a VM on a host that notes what it is told.
type guest struct {
	now, afterButton api.VMStatus
	refusal          int    // HTTP's status for a connection to its agent
	reply            string // of its agent
	told             []string
}

func (g *guest) act(_ context.Context, _, action string) (api.Outcome, error) {
	g.told, g.now = append(g.told, action), g.afterButton
	return api.Outcome{}, nil
}

func (g *guest) await(ctx context.Context, _ string, wanted func(api.VMStatus) bool) (api.VMStatus, error) {
	if !wanted(g.now) {
		<-ctx.Done()
	}
	return g.now, ctx.Err()
}

func (g *guest) vsock(context.Context, string, uint32) (net.Conn, error) {
	if g.refusal != 0 {
		return nil, api.Errorf(g.refusal, "refused")
	}
	host, agent := net.Pipe()
	go func() {
		line, _ := wire.ReadLine(wire.NewReader(agent))
		g.told = append(g.told, strings.TrimSpace(string(line)))
		agent.Write([]byte(g.reply))
	}()
	return host, nil
}

func TestReboot(t *testing.T) {
	const command, noAgent = `{"execute":"shutdown","arguments":{"mode":"reboot"}}`, http.StatusBadGateway
	runs, off := api.VMStatus{RunsOn: "a", Is: api.IsProtected}, api.VMStatus{Is: api.IsOff}
	for _, c := range []struct {
		guest
		steps, want string
	}{
		{guest{now: runs, reply: `{"return":{}}` + "\n"}, command, "reboots"},
		{guest{now: runs}, command, "the guest agent of VM db"},
		{guest{now: runs, refusal: noAgent, afterButton: off}, "shutdown start", "starts"},
		{guest{now: runs, refusal: noAgent, afterButton: api.VMStatus{Is: api.IsDeaf}}, "shutdown", "isn't started again"},
		{guest{now: runs, refusal: noAgent, afterButton: runs}, "shutdown", "isn't started again"},
		{guest{now: runs, refusal: http.StatusForbidden}, "", "refused"},
		{guest{now: off}, "", "doesn't run"},
	} {
		synctest.Test(t, func(t *testing.T) {
			got, err := Host{c.act, c.await, c.vsock, func() {}, time.Minute}.Reboot(t.Context(), "db")
			if err != nil {
				got = err.Error()
			}
			if steps := strings.Join(c.told, " "); steps != c.steps || !strings.Contains(got, c.want) {
				t.Errorf("%q after %q, want %q after %q", got, steps, c.want, c.steps)
			}
		})
	}
}
