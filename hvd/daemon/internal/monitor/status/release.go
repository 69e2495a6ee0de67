package status

import (
	"fmt"
	"time"
)

// oldRelease is only a reminder, without a component, an alert or an effect on the grade: the pair
// works as well as before, and the host's clock may be wrong.
func (f Facts) oldRelease() string {
	released, err := time.Parse(time.DateOnly, f.ReleaseDate)
	if err != nil || f.Now.Before(released.AddDate(0, 6, 0)) {
		return ""
	}
	return fmt.Sprintf("Release %s of %s is over six months old by this host's clock, and may lack security fixes",
		f.Host.Version, f.ReleaseDate)
}
