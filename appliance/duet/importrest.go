package main

import (
	"context"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// follow returns the function to call when an image is sent. From then on, p shows the host's own
// progress, since zeroing the rest of a large disk can take longer than the image did.
func (p *progress) follow(read func(context.Context) (api.Disk, error)) (sent func()) {
	return sync.OnceFunc(func() {
		p.say("all is sent, and the host writes the rest")
		ctx, cancel := context.WithCancel(context.Background())
		go func() {
			<-p.stop
			cancel()
		}()
		go func() {
			for {
				select {
				case <-ctx.Done():
					return
				case <-time.After(time.Second):
				}
				d, err := read(ctx)
				if err == nil && d.Doing != "" {
					p.count(int64(float64(d.Percent)/100*float64(d.SizeBytes)), int64(d.SizeBytes))
				}
			}
		}()
	})
}
