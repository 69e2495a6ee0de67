package daemon

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/remotetest"
)

// TestBackupsOutliveThePair has the schedule back a VM up to OpenSSH, and a new host with a new
// volume restore it from the settings alone.
func TestBackupsOutliveThePair(t *testing.T) {
	const password = "correct-horse"
	server, ctx := remotetest.StartSFTP(t), deadline(t)
	a, b := configurable(t)
	for _, h := range []*host{a, b} {
		h.opt.Command = func(c Child) (string, []string) { return os.Args[0], []string{"fake-vm", c.Name, c.RunDir, "scripted"} }
		succeeds(t, os.MkdirAll(h.opt.RunDir, 0o700))
		succeeds(t, os.WriteFile(filepath.Join(h.opt.RunDir, "db.state"), []byte(`{"role": "standby", "owner": "nobody"}`), 0o600))
	}
	_, def := a.used(t)
	endA, endB := a.start(t), b.start(t)
	onA := a.awaitReady(t, "s3cret")
	settings, _ := json.Marshal(map[string]any{"backup": map[string]any{
		"url": strings.Replace(server.URL, "@", ":"+password+"@", 1), "ssh_key": server.SSHKey, "at": []string{"02:00"},
	}})
	configure := func(c *api.Client) (answers []any) {
		shown := change(t, c, "", string(settings))
		_, err := c.VMBackups(ctx, "")
		e, ok := errors.AsType[*api.Error](err)
		if !ok || e.Reason != api.ReasonHostKeyUnknown {
			t.Fatalf("without a host key: %v", err)
		}
		return []any{shown, e, change(t, c, "", fmt.Sprintf(`{"backup": {"host_key": %q}}`, e.HostKey))}
	}
	answers := configure(onA)

	endA() // so that they catch up
	endB()
	endA, endB = a.start(t), b.start(t)
	onB := b.awaitReady(t, "s3cret")
	var s api.Status
	b.eventually(t, "the partner knows of the backup", func() bool {
		s, _ = onB.Status(ctx)
		return len(s.VMs) == 1 && s.VMs[0].LastBackup != nil && slices.ContainsFunc(s.Components, func(c api.Component) bool {
			return c.Kind == api.ComponentBackup && c.Name == "" && c.State == api.StateOK
		})
	})
	verified := b.ended(t, onB, api.JobDone)(onB.VerifyBackups(ctx, api.VerifyRequest{VM: "db"}))
	events, errEvents := onB.Events(ctx)
	audit, errAudit := onB.Audit(ctx, api.AuditQuery{})
	succeeds(t, errors.Join(errEvents, errAudit))
	endA()
	endB()
	said, _ := json.Marshal(append(answers, s, verified, events, audit, a.lines, b.lines))
	if text := string(said); strings.Contains(text, password) || strings.Contains(text, "PRIVATE KEY") || !strings.Contains(text, "change settings") {
		t.Errorf("the hosts have said: %s", text)
	}

	h := single(t, "c")
	v := h.format(t)
	h.join(t)
	c := h.serving(t)
	configure(c)
	if list, err := c.VMBackups(ctx, "db"); err != nil || len(list.Backups) == 0 || !list.Backups[0].Foreign {
		t.Fatalf("the new host lists %+v: %v", list, err)
	}
	h.ended(t, c, api.JobDone)(c.RestoreVM(ctx, api.RestoreRequest{VM: "db"}))
	if got := holds(t, v, "db", "one"); got.UUID != def.UUID {
		t.Errorf("the VM has the UUID %s, want %s", got.UUID, def.UUID)
	}
	refusedAs(t, "a second restore", errOf(c.RestoreVM(ctx, api.RestoreRequest{VM: "db"})), api.ReasonExists)
	refusedAs(t, "a name that no VM can have", errOf(c.RestoreVM(ctx, api.RestoreRequest{VM: "db", Name: "db copy"})), api.ReasonInvalid)
}
