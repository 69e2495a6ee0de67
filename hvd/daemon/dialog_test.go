package daemon

import (
	"os"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostconsole"
)

// TestConsoleAsksForThePassword checks that only a host whose screen shows its password takes an
// address without it.
func TestConsoleAsksForThePassword(t *testing.T) {
	for config, shown := range map[string]bool{`{"token": "s3cret"}`: true, goodConfig: false} {
		h := newHost(t, config)
		if err := os.WriteFile(h.opt.Password, []byte("the first one\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		console := h.startInstance(t).monitor.ConsoleHost(h.opt.Services)
		h.eventually(t, "the screen offers the dialog", func() bool {
			h.mu.Lock()
			defer h.mu.Unlock()
			return strings.HasSuffix(h.screen, hostconsole.Hint)
		})
		if text, got := console.Screen(); got != shown {
			t.Errorf("the password counts as shown: %v\n%s", got, text)
		}
		const chosen = "what the owner has chosen"
		if _, err := console.Settings.ChangeSettings(t.Context(), []byte(`{"password": "`+chosen+`"}`), api.SettingsChange{}); err != nil {
			t.Fatal(err)
		}
		if text, got := console.Screen(); got {
			t.Errorf("a chosen password counts as shown:\n%s", text)
		}
		if console.Authenticate("the first one") == nil || console.Authenticate(chosen) != nil {
			t.Error("the console doesn't take the present password alone")
		}
	}
}
