package link

import (
	"context"
	"crypto/rand"
	"sync"

	"github.com/duet-ft/duet/ftlink/wire"
)

// echo is a call that does nothing. The receiver discards any pages sent before it.
const echo = "echo"

// noise is one frame's worth of pages that can't be compressed.
var noise = sync.OnceValue(func() []byte {
	b := make([]byte, 64*wire.PageSize)
	rand.Read(b)
	return b
})

// Echo sends the partner that many bytes, rounded up to 256 KiB, and returns once they have
// arrived. With 0 bytes it makes a single round trip.
func (l *Link) Echo(ctx context.Context, bytes int) error {
	c := l.caller.Load()
	if c == nil || bytes == 0 {
		return l.Order(ctx, "", echo)
	}
	pages := make([]int, len(noise())/wire.PageSize)
	for i := range pages {
		pages[i] = i
	}
	for sent := 0; sent < bytes && ctx.Err() == nil; sent += len(noise()) {
		if err := c.conn.SendPages(pages, func(p int) []byte { return noise()[p*wire.PageSize:][:wire.PageSize] }); err != nil {
			return err
		}
	}
	if err := c.conn.Flush(); err != nil { // otherwise the call would overtake the pages
		return err
	}
	return l.Order(ctx, "", echo)
}
