package daemon

import (
	"reflect"
	"testing"

	"github.com/duet-ft/duet/hvd/daemon/ops"
)

func TestEachOperationIsRegistered(t *testing.T) {
	d := idleInstance(t)
	for _, op := range ops.All {
		switch op {
		case ops.ListAudit.Op, ops.ListUsers.Op, ops.AddUser.Op, ops.RemoveUser.Op, ops.GetOpenAPI.Op, ops.OpenImport.Op: // the server's own
		case ops.ResetAccount.Op, ops.ChangeAccount.Op, ops.NewTOTPKey.Op, ops.AddLogin.Op, ops.EndLogin.Op: // likewise
		default:
			if d.ops[op] == nil && op.Runs != ops.InService && op.Role != ops.Anybody {
				t.Errorf("no part registers %s", op.ID)
			}
		}
	}
}

func TestNoPartPointsBack(t *testing.T) {
	for part := range reflect.TypeFor[instance]().Fields() {
		typ := part.Type
		if typ.Kind() == reflect.Pointer {
			typ = typ.Elem()
		}
		for f := range typ.Fields() {
			if f.Type == reflect.TypeFor[*instance]() {
				t.Errorf("%s.%s is the instance: pass the part what it needs", part.Name, f.Name)
			}
		}
	}
}
