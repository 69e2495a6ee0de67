package vms

import (
	"context"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
)

// TestFailoverThere kills a VM's primary on the partner. It uses that host's API, since release
// 0.2.0 takes no order for it.
func (s *Actions) TestFailoverThere(ctx context.Context, name string) error {
	other, err := s.elsewhere(ctx, name)
	if err != nil {
		return err
	}
	if other == nil {
		return api.Refusef(http.StatusConflict, api.ReasonChangedMeanwhile, "VM %s doesn't run on the other host", name)
	}
	defer other.Close()
	return other.TestFailover(ctx, name)
}
