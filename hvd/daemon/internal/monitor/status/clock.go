package status

import (
	"fmt"

	"github.com/duet-ft/duet/hvd/api"
)

// clockLag returns a remark if the guest's clock is behind, or "".
func clockLag(v api.VM) string {
	if v.ClockBehindSeconds == 0 {
		return ""
	}
	return fmt.Sprintf(" (its clock is %d s behind its host's)", v.ClockBehindSeconds)
}
