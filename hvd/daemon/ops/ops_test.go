package ops

import "testing"

func TestOperationNeedsRoleAndAuditText(t *testing.T) {
	for _, op := range []Op{{Audit: "do it"}, {Role: "admin", Audit: "do it"}, {Role: operator}} {
		func() {
			before := len(All)
			defer func() {
				if recover() == nil || len(All) != before {
					t.Errorf("%+v was declared", op)
				}
			}()
			declare[Action]("vms", op)
		}()
	}
}
