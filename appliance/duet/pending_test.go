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
		var out strings.Builder
		err := run(t.Context(), append(serve(t, &host{definition: before}).flags(), "vm", "set", "db", "mtu="), nil, &out, io.Discard)
		if err != nil || !strings.HasPrefix(out.String(), want) {
			t.Errorf("%s: %q, %v", before, out.String(), err)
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
