package daemon

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

// TestUsers adds users by the API, and finds them and what they did after a restart of the daemon.
func TestUsers(t *testing.T) {
	h := newHost(t, `{"name": "a", "token": "s3cret"}`)
	end, addr := h.start(t), <-h.addr
	as := func(token string) *api.Client {
		c := api.Dial(api.Config{Address: addr, Token: token})
		t.Cleanup(c.Close)
		return c
	}
	ctx := deadline(t)
	tokens := map[string]string{}
	for name, role := range map[string]string{"vera": api.RoleViewer, "otto": api.RoleOperator} {
		user, err := as("s3cret").AddUser(ctx, api.User{Name: name, Role: role})
		if err != nil {
			t.Fatal(err)
		}
		tokens[name] = user.Token
	}
	end()
	end, addr = h.start(t), <-h.addr
	shown, err := as(tokens["otto"]).ShowCode(ctx)
	if err != nil || shown.Code == "" {
		t.Fatalf("%+v, %v", shown, err)
	}
	for name, token := range tokens {
		findings, err := as(token).Check(ctx)
		told := slices.ContainsFunc(findings, func(f api.Finding) bool { return strings.Contains(f.Line, shown.Code) })
		if err != nil || told != (name == "otto") {
			t.Errorf("%s is told the pairing code: %t, %v", name, told, err)
		}
	}
	log, err := as(tokens["otto"]).Audit(ctx, api.AuditQuery{})
	if list := log.Entries; err != nil || len(list) != 3 || list[2].User != "otto" || list[2].Action != "pair the host" || list[2].Address != "127.0.0.1" {
		t.Errorf("the audit log has %+v, %v", log, err)
	}

	end()
	if err := os.WriteFile(filepath.Join(filepath.Dir(h.opt.Key), "users.json"), []byte(`{"users": [{"na`), 0o600); err != nil {
		t.Fatal(err)
	}
	h.start(t)
	addr = <-h.addr
	if list, err := as("s3cret").Users(ctx); err != nil || len(list) != 0 || h.count("no user can log in") != 1 {
		t.Errorf("with a damaged file: %+v, %v; the log has %q", list, err, h.lines)
	}
}
