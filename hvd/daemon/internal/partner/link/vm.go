package link

import (
	"context"
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// The calls that hvd/daemon/internal/vms serves for GiveWay and Reread.
const CallGiveWay, CallReread = "give way", "reread"

// rereadLimit is short, since a partner that misses the call soon rereads definitions anyway.
const rereadLimit = 2 * time.Second

// Order makes a call that takes a VM's name and has no result.
func (l *Link) Order(ctx context.Context, vm, name string) error {
	_, err := Call[any](ctx, l, name, VM(vm))
	return err
}

// GiveWay asks the partner to stop background work on a VM's disks, and reports success.
func (l *Link) GiveWay(ctx context.Context, vm string) bool {
	return l.Order(ctx, vm, CallGiveWay) == nil
}

// Reread has the partner act on a VM's changed definition, if it can be reached.
func (l *Link) Reread(ctx context.Context, vm string) {
	ctx, cancel := context.WithTimeout(ctx, rereadLimit)
	defer cancel()
	_ = l.Order(ctx, vm, CallReread)
}

// AnswerLost is the error of a request about a VM that the partner may have carried out.
func (l *Link) AnswerLost(vm string) error {
	return api.Errorf(http.StatusGatewayTimeout,
		"VM %s: host %s was asked, and its answer was lost: it may have happened; duet status says how the VM is", vm, l.Partner())
}
