package api

import (
	"context"
	"io"
	"net/http"
)

// InsertCD gives a running VM an ISO image of size bytes, in place of the CD that it has.
func (c *Client) InsertCD(ctx context.Context, vm string, image io.Reader, size int64) (Disk, error) {
	return c.send(ctx, cdPath(vm), image, size)
}

// EjectCD removes the CD of a running VM, and deletes its image.
func (c *Client) EjectCD(ctx context.Context, vm string) error {
	return c.call(ctx, http.MethodDelete, cdPath(vm), nil, nil)
}

func cdPath(vm string) string { return vmPath(vm) + "/cd" }
