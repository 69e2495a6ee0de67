package hostconsole

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// fake is a host. Its zero value shows its password, and applies a change at once, on trial.
type fake struct {
	hidden    bool
	answer    *api.Settings
	refusal   error
	noVolume  int  // how many confirmations are refused
	restarts  bool // a change ends the context of Serve
	stop      func()
	patches   []string
	confirmed int
}

func (f *fake) ChangeSettings(_ context.Context, patch json.RawMessage, _ api.SettingsChange) (api.Settings, error) {
	f.patches = append(f.patches, string(patch))
	if f.restarts {
		f.stop()
	}
	return *cmp.Or(f.answer, &api.Settings{Unconfirmed: &api.Unconfirmed{SecondsLeft: new(120)}}), f.refusal
}

func (f *fake) ConfirmSettings(ctx context.Context, _ string) (api.Settings, error) {
	if ctx.Err() != nil {
		return api.Settings{}, ctx.Err()
	}
	if f.noVolume--; f.noVolume >= 0 {
		return api.Settings{}, errors.New("the volume can't be reached")
	}
	f.confirmed++
	return api.Settings{}, nil
}

// press types each of the texts, with a long break behind it, and returns what the console shows.
func (f *fake) press(t *testing.T, texts ...string) (shown string) {
	synctest.Test(t, func(t *testing.T) {
		host := Host{
			Settings: f,
			Screen:   func() (string, bool) { return "THE SCREEN\n", !f.hidden },
			Authenticate: func(password string) error {
				if password != "open sesame" {
					return errors.New("wrong password")
				}
				return nil
			},
		}
		ctx, cancel := context.WithCancel(t.Context())
		user, line := net.Pipe()
		f.stop = cancel
		go host.Serve(ctx, line)
		var typist sync.WaitGroup
		defer typist.Wait()
		typist.Go(func() {
			defer cancel()
			for _, text := range texts {
				if _, err := io.WriteString(user, text); err != nil {
					t.Error(err)
				}
				time.Sleep(api.ConfirmWithin + idleLimit)
			}
		})
		all, _ := io.ReadAll(user)
		shown = strings.ReplaceAll(string(all), "\r\n", "\n")
	})
	return shown
}

const plain = `{"static":{"address":"192.0.2.10/24","dns":null,"gateway":null}}`

func TestTyped(t *testing.T) {
	const full = `{"static":{"address":"192.0.2.10/24","dns":["192.0.2.2","192.0.2.3"],"gateway":"192.0.2.1"}}`
	for keys, want := range map[string]string{
		"\r192.0.2.10/24\r192.0.2.1\r192.0.2.2 192.0.2.3\r":                  full,
		"\r\n192.0.2.10/24\r\n192.0.2.1\r\n192.0.2.2,192.0.2.3\r\n":          full,
		"x\n 192.0.2.10  255.255.255.0 \n 192.0.2.1\n192.0.2.2; 192.0.2.3\n": full,
		"\r192.0.2.11\b0/25\x7f4\r\r\r":                                      plain,
		"\r\x1b[200~192.0.2.10/24\r\x1b[201~\r\r":                            plain,
		"\r\x1b[" + strings.Repeat("1", 300) + "\r192.0.2.10/24\r\r\r":       plain,
		"\rDHCP\r":                       `{"static":null}`,
		"\r2001:DB8::10/64\rfe80::1\r\r": `{"static":{"address6":"2001:db8::10/64","dns":null,"gateway6":"fe80::1"}}`,
	} {
		var f fake
		shown := f.press(t, keys)
		if len(f.patches) != 1 || f.patches[0] != want || f.confirmed != 1 || !strings.Contains(shown, "This host now takes") {
			t.Errorf("%q: %q, confirmed %d times:\n%s", keys, f.patches, f.confirmed, shown)
		}
	}
}

func TestWrongInput(t *testing.T) {
	right := []string{"192.0.2.10/24", "", ""}
	for _, c := range []struct {
		question    int
		typed, want string
	}{
		{0, "192.0.2.10", "the prefix length is missing, as in 192.0.2.10/24"},
		{0, "192.0.2.300/24", `"192.0.2.300" is no IP address`},
		{0, "192.0.2.10/33", `"33" is neither a prefix length from 1 to 32 nor a netmask`},
		{0, "192.0.2.10 255.0.255.0", `"255.0.255.0" is neither a prefix length from 1 to 32 nor a netmask`},
		{0, "192.0.2.0/24", "192.0.2.0 is the network or broadcast address of 192.0.2.0/24"},
		{0, "192.0.2.255/24", "192.0.2.255 is the network or broadcast address of 192.0.2.0/24"},
		{0, "127.0.0.1/8", "127.0.0.1 can't be the address of a computer on a network"},
		{0, "fe80::1/64", "fe80::1 is link-local, and the web UI isn't served at such an address"},
		{0, "/", "type one address with its prefix length, such as 192.0.2.10/24"},
		{1, "198.51.100.1", "198.51.100.1 is not in the network 192.0.2.0/24"},
		{1, "192.0.2.10", "192.0.2.10 is this host's own address"},
		{2, "dns.example", `"dns.example" is no IP address`},
		{2, "192.0.2.1 192.0.2.2 192.0.2.3 192.0.2.4", "these are 4 servers, and a host uses 3 at most"},
	} {
		var f fake
		lines := slices.Insert(slices.Clone(right), c.question, c.typed)
		shown := f.press(t, "\r"+strings.Join(lines, "\r")+"\r")
		if !strings.Contains(shown, c.typed+"\n  "+c.want+"\n") || !slices.Equal(f.patches, []string{plain}) {
			t.Errorf("%q: %q\n%s", c.typed, f.patches, shown)
		}
	}
}

func TestPassword(t *testing.T) {
	f := fake{hidden: true}
	shown := f.press(t, "\rguess\ropen sesame\r192.0.2.10/24\r\r\r")
	if len(f.patches) != 1 || !strings.Contains(shown, "  wrong password\n") ||
		strings.Contains(shown, "guess") || strings.Contains(shown, "sesame") {
		t.Errorf("%q\n%s", f.patches, shown)
	}
}

func TestNothingChanges(t *testing.T) {
	for name, texts := range map[string][]string{
		"no password":       {"\r192.0.2.10/24\r\r\r"},
		"wrong passwords":   {"\r" + strings.Repeat("guess\r", tries) + "open sesame\r192.0.2.10/24\r\r\r"},
		"no address":        {"\ropen sesame\r\r"},
		"Ctrl-C":            {"\ropen sesame\r192.0.2.10/24\r\r\x03"},
		"left open":         {"\ropen sesame\r", "192.0.2.10/24\r\r\r"},
		"left open, at DNS": {"\ropen sesame\r192.0.2.10/24\r\r"},
	} {
		f := fake{hidden: true}
		if shown := f.press(t, texts...); f.patches != nil || !strings.Contains(shown, "THE SCREEN\n\nThe address stays as it was.\n") {
			t.Errorf("%s: %q\n%s", name, f.patches, shown)
		}
	}
}

func TestOutcomes(t *testing.T) {
	for _, c := range []struct {
		host      fake
		confirmed int
		want      string
	}{
		{fake{refusal: errors.New("a change\nis on trial")}, 0, "The address stays as it was: a change is on trial\n"},
		{fake{answer: &api.Settings{}}, 0, "This host now takes the address 192.0.2.10/24.\n"},
		{fake{noVolume: 3, restarts: true}, 1, "(Enter for none): \n\nThis host now takes"},
		{fake{noVolume: 30}, 1, "  waiting: the volume can't be reached\nTHE SCREEN\n\nThis host now takes"},
		{fake{noVolume: 1000}, 0, "can't be confirmed, and is undone: the volume can't be reached\n"},
		{fake{answer: &api.Settings{Restart: []string{"static"}}}, 0, "at its next restart.\n"},
		{fake{answer: &api.Settings{Unconfirmed: &api.Unconfirmed{}}}, 0, "at its next restart. Confirm"},
		{fake{answer: &api.Settings{Waits: "a job runs", Unconfirmed: &api.Unconfirmed{SecondsLeft: new(120)}}}, 0, "later, because a job runs. Confirm"},
	} {
		if shown := c.host.press(t, "\r192.0.2.10/24\r\r\r"); !strings.Contains(shown, c.want) || c.host.confirmed != c.confirmed {
			t.Errorf("no %q, or confirmed %d times:\n%s", c.want, c.host.confirmed, shown)
		}
	}
}

// FuzzKeys checks that no keys hang the dialog, and that a host takes each change that it makes.
func FuzzKeys(f *testing.F) {
	f.Add("\r192.0.2.10/24\r192.0.2.1\r192.0.2.2\r")
	f.Add("\r2001:db8::10 64\rfe80::1\r\x1b[A\xff\r\r")
	f.Fuzz(func(t *testing.T, keys string) {
		var host fake
		host.press(t, keys)
		for _, patch := range host.patches {
			if _, err := hostcfg.Parse([]byte(patch)); err != nil {
				t.Errorf("%s: %v", patch, err)
			}
		}
	})
}
