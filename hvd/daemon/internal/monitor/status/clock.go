package status

import (
	"fmt"

	"github.com/duet-ft/duet/hvd/api"
)

// clockLag is a remark on a guest whose clock is behind, or empty.
func clockLag(v api.VM) string {
	if v.ClockBehindSeconds == 0 {
		return ""
	}
	return fmt.Sprintf(" (its clock is %d s behind its host's)", v.ClockBehindSeconds)
}
