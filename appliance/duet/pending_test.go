package main

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

func (h *host) ApplyChanges(_ context.Context, vm string) (api.Job, error) {
	return h.start(api.JobApply, vm, nil)
}

func TestSetReportsWhetherItChanged(t *testing.T) {
	for before, want := range map[string]string{`{"name":"db"}`: "VM db is unchanged", `{"name":"db","mtu":9000}`: "VM db is changed"} {
		line := func() []string { return append(serve(t, &host{definition: before}).flags(), "vm", "set", "db", "mtu=") }
		if shown := atTerminal(t, "", line()...); !strings.HasPrefix(shown, want) {
			t.Errorf("%s, at a terminal: %q", before, shown)
		}
		var out strings.Builder
		err := run(t.Context(), line(), nil, &out, io.Discard)
		if err != nil || !strings.HasPrefix(out.String(), "VM db is changed") {
			t.Errorf("%s, in a script: %q, %v", before, out.String(), err)
		}
	}
}

func TestASecondCardIsDisconnectedAtOnce(t *testing.T) {
	const before = `{"more_nics":[{"vlan":3}]}`
	for after, later := range map[string]bool{`{"more_nics":[{"vlan":3,"disconnected":true}]}`: false, `{"more_nics":[{"vlan":4}]}`: true} {
		if got := countsFrom([]byte(after), []byte(before), []byte(after)); strings.Contains(got, "next start") != later {
			t.Errorf("%s: %q", after, got)
		}
	}
}
