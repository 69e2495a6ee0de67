package nut

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/upstest"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/image/tier"
)

// TestRealServer reads Debian's upsd through all that it can say.
func TestRealServer(t *testing.T) {
	tier.In(t, "slow")
	s := upstest.Start(t, "ups")
	ups := hostcfg.UPS{Server: s.Address(), Name: "ups", User: upstest.User, Password: upstest.Password}
	var c Client
	defer c.Close()
	reads := func(ups hostcfg.UPS, want Reading, wantErr error) {
		t.Helper()
		if got, err := c.Read(t.Context(), ups); got != want || err != wantErr {
			t.Fatalf("read %+v, %v; want %+v, %v", got, err, want, wantErr)
		}
	}
	logins := func(want string) {
		t.Helper()
		for begun := time.Now(); s.Ask("GET NUMLOGINS ups") != "NUMLOGINS ups "+want; time.Sleep(20 * time.Millisecond) {
			if time.Since(begun) > time.Minute {
				t.Fatalf("the server doesn't count %s logins", want)
			}
		}
	}
	reads(ups, Reading{Status: "OL", Charge: 80}, nil)
	logins("1")
	s.Set("ups", "OB LB")
	reads(ups, Reading{Status: "OB LB", Charge: 80}, nil)
	c.Close()
	logins("0")

	wrong := ups
	wrong.Password = "wrong"
	reads(wrong, Reading{Status: "OB LB", Charge: 80, Login: Error("ACCESS-DENIED")}, nil)
	reads(hostcfg.UPS{Server: ups.Server, Name: "UPS"}, Reading{Status: "OB LB", Charge: 80}, nil)
	reads(hostcfg.UPS{Server: ups.Server, Name: "other"}, Reading{}, Error("UNKNOWN-UPS"))

	reads(ups, Reading{Status: "OB LB", Charge: 80}, nil)
	s.Kill()
	s.Restart()
	s.Set("ups", "OL")
	reads(ups, Reading{Status: "OL", Charge: 80}, nil) // at the first try
	logins("1")

	s.ForceShutdown("ups")
	reads(ups, Reading{Status: "FSD OL", Charge: 80}, nil)
	s.Stall("ups")
	reads(ups, Reading{}, Error("DATA-STALE"))
	s.Kill()
	if r, err := c.Read(t.Context(), ups); err == nil || r != (Reading{}) {
		t.Errorf("without a server: %+v, %v", r, err)
	}
}

// answering is a client whose server sends text, whatever it is asked.
func answering(text string) *Client {
	conn, server := net.Pipe()
	go io.Copy(io.Discard, server)
	return &Client{ups: hostcfg.UPS{Name: "ups"}, conn: conn, lines: bufio.NewReaderSize(strings.NewReader(text), maxLine)}
}

func TestAnswers(t *testing.T) {
	const status = "VAR ups ups.status \"OB\"\r\n"
	for text, want := range map[string]struct {
		Reading
		err error
	}{
		status + "VAR ups battery.charge \"099.5\"\n": {Reading{Status: "OB", Charge: 99}, nil},
		status + "VAR ups battery.charge \"NaN\"\n":   {Reading{Status: "OB", Charge: -1}, nil},
		status + "ERR VAR-NOT-SUPPORTED\n":            {Reading{Status: "OB", Charge: -1}, nil},
		status:                                        {Reading{Status: "OB", Charge: -1}, nil},
		"VAR other ups.status \"OB LB\"\n":            {err: errForeign},
		"VAR ups ups.status \"OB LB\n":                {err: errForeign},
		"VAR ups ups.status \"OB LB\"":                {err: io.EOF},
		"HTTP/1.1 400 Bad Request\r\n":                {err: errForeign},
		"\n":                                          {err: errForeign},
		"ERR\n":                                       {err: errForeign},
		strings.Repeat("x", 10*maxLine) + "\n":        {err: errForeign},
	} {
		c := answering(text)
		if got, err := c.read(t.Context()); got != want.Reading || err != want.err {
			t.Errorf("%.60q: %+v, %v; want %+v, %v", text, got, err, want.Reading, want.err)
		}
		c.Close()
	}
}

func TestSilentServer(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	var c Client
	_, err = c.Read(ctx, hostcfg.UPS{Server: l.Addr().String(), Name: "ups"})
	if late, ok := errors.AsType[net.Error](err); !ok || !late.Timeout() || c.conn != nil {
		t.Errorf("%v, want a timeout and no connection", err)
	}
}

func FuzzAnswer(f *testing.F) {
	f.Add("VAR ups ups.status \"OB LB\"\nVAR ups battery.charge \"12\"\n")
	f.Add("ERR DATA-STALE\n")
	f.Add(upstest.Password)
	f.Fuzz(func(t *testing.T, text string) {
		c := answering(text)
		defer c.Close()
		if r, err := c.read(t.Context()); len(r.Status) > maxLine || r.Charge < -1 || r.Charge > 100 || err != nil && r != (Reading{}) {
			t.Errorf("%+v, %v", r, err)
		}
		if words, ok := split("X " + quote(text)); !ok || !slices.Equal(words, []string{"X", text}) {
			t.Errorf("quoted and split, %q is %q", text, words)
		}
	})
}
