package link

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"sync"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
)

// echo is the order to do nothing but answer. A host that knows it also drops the pages that come on the hosts' own session.
const echo = "echo"

// noise is one frame's worth of pages that can't be compressed.
var noise = sync.OnceValue(func() []byte {
	b := make([]byte, 64*wire.PageSize)
	rand.Read(b)
	return b
})

// Echo sends the partner so many bytes of pages, rounded up to 256 KiB, and returns when it has them all. With 0 it is one round trip.
// A partner of an older release would end the session at the first page, so it is asked first.
func (l *Link) Echo(ctx context.Context, bytes int) error {
	c := l.orders.to()
	err := l.order(ctx, "", echo)
	if e := (*api.Error)(nil); errors.As(err, &e) && e.Status == http.StatusNotFound {
		return errors.New("the other host has an older release")
	}
	if err != nil || bytes == 0 {
		return err
	}
	if c == nil || c != l.orders.to() {
		return errors.New("the session to the other host has begun anew")
	}
	pages := make([]int, len(noise())/wire.PageSize)
	for i := range pages {
		pages[i] = i
	}
	for sent := 0; sent < bytes && ctx.Err() == nil; sent += len(noise()) {
		if err := c.SendPages(pages, func(p int) []byte { return noise()[p*wire.PageSize:][:wire.PageSize] }); err != nil {
			return err
		}
	}
	if err := c.Flush(); err != nil { // else the order would overtake them
		return err
	}
	return l.order(ctx, "", echo)
}
