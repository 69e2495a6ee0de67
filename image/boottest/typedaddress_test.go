package boottest

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/lab/transcript"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/tier"
)

// noDHCP passes all frames but those to a DHCP server.
func noDHCP(f []byte) bool {
	const ipv4, udp, server = 0x800, 17, 67
	be := binary.BigEndian
	return len(f) < 38 || be.Uint16(f[12:]) != ipv4 || f[23] != udp || be.Uint16(f[36:]) != server
}

// TestTypedAddress gives a newly flashed host without DHCP an address at its keyboard, and then
// another one on its serial line. Both must be confirmed, and the last one must outlive a power
// cut.
func TestTypedAddress(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 4})
	l := start(t)
	h, err := l.NewHost(t.Context(), lab.HostConfig{
		Name: "typed", Number: 31, Flashed: 4 << 30, Extra: []string{"-device", "VGA"},
	})
	if err != nil {
		t.Fatal(err)
	}
	h.Port.Only(ether.FromMachine, noDHCP)
	if err := h.Boot(); err != nil {
		t.Fatal(err)
	}
	ctx := t.Context()
	var from transcript.Mark
	shows := func(re string) []string {
		t.Helper()
		ctx, cancel := progress.Context(ctx, h.Watch)
		defer cancel()
		line, err := h.Machine().Wait(ctx, regexp.MustCompile(re), from)
		if err != nil {
			t.Fatal(err)
		}
		return regexp.MustCompile(re).FindStringSubmatch(line)
	}
	shows(`no address yet`)
	token := shows(`^  token +([0-9a-z]{26})`)[1] // The line may have arrived only in part.
	shows(`No DHCP server.* Press Enter`)
	// reached waits until the API answers at an address that is no longer on trial.
	reached := func(ip string) *api.Client {
		t.Helper()
		shows(`https://` + regexp.QuoteMeta(ip) + `:7443`)
		c := api.Dial(api.Config{
			Address: ip, Token: token,
			DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return l.Net.Dial(ctx, address) },
		})
		if err := progress.Until(ctx, time.Second, h.Watch, "the confirmed address "+ip, func(ctx context.Context) (bool, string) {
			s, err := c.Settings(ctx, "")
			return err == nil && s.Unconfirmed == nil && strings.Contains(string(s.Fields), ip+"/24"), fmt.Sprint(s.Unconfirmed, err)
		}); err != nil {
			t.Fatal(err)
		}
		return c
	}

	for _, key := range "\n" + lab.IP(131) + "/24\n" + lab.GatewayIP + "\n\n" {
		code := cmp.Or(map[rune]string{'\n': "ret", '.': "dot", '/': "slash"}[key], string(key))
		for _, down := range []bool{true, false} { // at once, so that a slow host repeats no key
			event := map[string]any{"type": "key", "data": map[string]any{
				"down": down, "key": map[string]any{"type": "qcode", "data": code},
			}}
			if err := h.Machine().Query(ctx, "input-send-event", map[string]any{"events": []any{event}}, nil); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(100 * time.Millisecond) // as people type: the keyboard's buffer has 16 bytes
	}
	c := reached(lab.IP(131))

	const password = "what the owner has chosen"
	if _, err := c.ChangeSettings(ctx, []byte(`{"password": "`+password+`"}`), api.SettingsChange{}); err != nil {
		t.Fatal(err)
	}
	from = h.Console().Now()
	if err := h.Machine().Type("\r\nguess\r\n" + password + "\r\n" + lab.IP(132) + "\r\n" +
		lab.IP(132) + " 255.255.255.0\r\n" + lab.GatewayIP + "\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	shows(`^  wrong password`)
	shows(`^  the prefix length is missing`)
	shows(`^This host now takes the address ` + lab.IP(132))
	reached(lab.IP(132))
	if line := h.Console().Find(regexp.MustCompile(password)); line != "" {
		t.Errorf("the console shows the password: %s", line)
	}

	if err := errors.Join(h.Kill(), h.Boot()); err != nil {
		t.Fatal(err)
	}
	from = 0
	reached(lab.IP(132))
}
