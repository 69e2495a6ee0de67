package boottest

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
)

// largeValues is a connection whose requests and answers fill many TCP segments.
type largeValues struct {
	*trial
	conn net.Conn
}

func (p *trial) largeValues(t *testing.T) largeValues {
	t.Helper()
	conn, err := p.dial(p.ctx)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return largeValues{p, conn}
}

// echo has Redis echo values until large frames have passed the guest's card on a host both ways.
// Whether the host's kernel merges what it receives depends on timing.
func (l largeValues) echo(t *testing.T, host string) {
	t.Helper()
	const tries = 20
	for try := range tries {
		value := strings.Repeat(fmt.Sprintf("value %d on %s ", try, host), 4_000)
		want := fmt.Appendf(nil, "$%d\r\n%s\r\n", len(value), value)
		got := make([]byte, len(want))
		_, err := fmt.Fprintf(l.conn, "*2\r\n$4\r\nECHO\r\n%s", want)
		if err == nil {
			_, err = io.ReadFull(l.conn, got)
		}
		if err != nil || !bytes.Equal(got, want) {
			t.Fatalf("a large value comes back changed from host %s: %v", host, err)
		}
		vm, err := l.look(host)
		if c := vm.Counters; err != nil || !vm.Offloads || c.FramesDropped > 0 {
			t.Fatalf("host %s: offloads %t, %d frames dropped, %v", host, vm.Offloads, c.FramesDropped, err)
		} else if c.LargeFramesIn > 0 && c.LargeFramesOut > 0 {
			t.Logf("host %s: %d large frames in, %d out; %d promises, %d recalled", host, c.LargeFramesIn, c.LargeFramesOut, c.Promises, c.Recalls)
			return
		}
	}
	t.Errorf("host %s: no large frames both ways in %d large requests", host, tries)
}
