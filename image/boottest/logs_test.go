package boottest

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/appliance/clock/sntp"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/progress"
)

// timeServer is a time server for hosts of the lab. It has the protocol's own port, which not everybody may open: without,
// there is none.
type timeServer struct{ conn net.PacketConn }

func serveTime(t *testing.T) timeServer {
	t.Helper()
	conn, err := net.ListenPacket("udp4", "127.0.0.1:123")
	if err != nil {
		t.Logf("the clock isn't tested: %v", err)
		return timeServer{}
	}
	t.Cleanup(func() { conn.Close() })
	go func() {
		buf := make([]byte, 512)
		for {
			n, from, err := conn.ReadFrom(buf)
			if err != nil {
				return
			}
			received := time.Now()
			_, _ = conn.WriteTo(sntp.Reply(buf[:n], sntp.Clock{Stratum: 2}, received, time.Now()), from) // the host asks again
		}
	}()
	return timeServer{conn}
}

// perm has a host ask it.
func (s timeServer) perm() map[string][]byte {
	return map[string][]byte{"duet/host.json": []byte(`{"ntp": ["` + lab.TargetIP + `"]}`)}
}

// late gives a host a hardware clock that is years behind, as one whose battery is empty.
func (s timeServer) late() []string {
	if s.conn == nil {
		return nil
	}
	return []string{"-rtc", "base=2020-01-02T03:04:05"}
}

// countLogs is how many lines of a program have a text in them.
func countLogs(ctx context.Context, c *api.Client, program, text string) (n int) {
	err := c.Logs(ctx, api.LogQuery{Program: program}, func(l api.LogLine) error {
		if strings.Contains(l.Text, text) {
			n++
		}
		return nil
	})
	if err != nil {
		return -1 // the host boots
	}
	return n
}

// onDisk reports whether a line on /perm of a host has a text in it.
func onDisk(t *testing.T, h *lab.Host, text string) (found bool) {
	t.Helper()
	readPerm(t, h, func(_ int64, piece *io.SectionReader) {
		lines := bufio.NewReader(piece)
		for err := error(nil); err == nil && !found; {
			var line []byte
			line, err = lines.ReadSlice('\n')
			found = bytes.Contains(line, []byte(text))
			if errors.Is(err, bufio.ErrBufferFull) {
				err = nil
			}
		}
	})
	return found
}

// testLogs has the kernel of a host panic that was booted by firmware. After the next boot, the host must tell what its
// kernel said last, which only the firmware can have kept, and what programs and kernel said before. Its clock must have
// been set at the first boot.
func testLogs(t *testing.T, l *lab.Lab, h *lab.Host, clock timeServer) {
	t.Helper()
	s := screen{token: waitConsole(t, h, `^ +token +([0-9a-z]{26})`), fingerprint: waitConsole(t, h, `^ +fingerprint +([0-9a-f]{64})`)}
	c := s.client(t, l, h)
	ctx, cancel := progress.Context(t.Context(), l.Watch)
	defer cancel()
	if clock.conn != nil {
		eventually(t, l, "the clock is set", func() bool {
			k, err := c.Clock(ctx)
			return err == nil && k.Known && k.Good && k.OffsetMS > -1000 && k.OffsetMS < 1000
		})
		eventually(t, l, "it says so", func() bool { return countLogs(ctx, c, "clock", "the clock was set by ") == 1 })
	}
	eventually(t, l, "logs are kept", func() bool {
		return countLogs(ctx, c, "hvd", "API on ") == 1 && countLogs(ctx, c, api.LogKernel, "Linux version") == 1 && countLogs(ctx, c, "init", "hvd has started") == 1
	})
	eventually(t, l, "logs are on the disk", func() bool { return onDisk(t, h, " 6 init hvd has started") })

	if err := h.Panic(ctx); err != nil {
		t.Fatal(err)
	}
	waitConsole(t, h, `^ +warning +kernel: it died at 20\d\d-\d\d-\d\d .* UTC: sysrq triggered crash; duet logs --panics shows what it said`)
	list, err := c.Panics(ctx)
	if err != nil || len(list) != 1 || !strings.Contains(list[0].Text, "Kernel panic - not syncing: sysrq triggered crash") {
		t.Errorf("panics: %+v, %v", list, err)
	}
	if n := countLogs(ctx, c, api.LogKernel, "Linux version"); n != 2 {
		t.Errorf("after two boots the logs have %d beginnings of the kernel's", n)
	}
	if n := countLogs(ctx, c, "init", "hvd has started"); n != 2 {
		t.Errorf("after two boots the logs have %d starts of hvd", n)
	}
}
