package daemon

import (
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

func TestEachOperationIsRegistered(t *testing.T) {
	d := idleInstance(t)
	for _, op := range ops.All {
		switch op {
		case ops.ListAudit.Op, ops.ListUsers.Op, ops.AddUser.Op, ops.RemoveUser.Op, ops.GetOpenAPI.Op, ops.OpenImport.Op: // the server's own
		case ops.ResetAccount.Op, ops.ChangeAccount.Op, ops.NewTOTPKey.Op, ops.AddLogin.Op, ops.EndLogin.Op: // likewise
		case ops.GetLoginPolicy.Op, ops.SetLoginPolicy.Op:
		default:
			if d.ops[op] == nil && op.Runs != ops.InService && op.Role != ops.Anybody {
				t.Errorf("no part registers %s", op.ID)
			}
		}
	}
}

// A condition without a sensor would never hold, so that its rules would guard nothing.
func TestEachConditionHasASensorOrIsAClaim(t *testing.T) {
	claims := []admit.Condition{admit.Backup, admit.Job, admit.MirrorChange, admit.Move, admit.PartnerJob, admit.Stopping}
	if got := idleInstance(t).gate.Unwatched(); !slices.Equal(got, claims) {
		t.Errorf("without a sensor: %v, want only %v", got, claims)
	}
}

func TestNoPartPointsBack(t *testing.T) {
	for part := range reflect.TypeFor[instance]().Fields() {
		typ := part.Type
		if typ.Kind() == reflect.Pointer {
			typ = typ.Elem()
		}
		if typ.Kind() != reflect.Struct {
			continue
		}
		for f := range typ.Fields() {
			if f.Type == reflect.TypeFor[*instance]() {
				t.Errorf("%s.%s is the instance: pass the part what it needs", part.Name, f.Name)
			}
		}
	}
}

// idleInstance is a daemon that doesn't run.
func idleInstance(t testing.TB) *instance {
	file := func(name string) string { return filepath.Join(t.TempDir(), name) }
	o := Options{
		Config: file("host.json"), Key: file("host.key"), Token: file("token"), Events: file("events.log"),
		Password: file("password"), Certificates: file("ssl"), RunDir: t.TempDir(), Log: func(string) {},
	}
	o.defaults()
	kept := newLasting(o, journal.Memory())
	d, err := newInstance(o, kept)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(kept.close)
	return d
}
