// Package persist makes writes to the shared volume durable.
//
// A successful flush alone doesn't prove that. A target that restarts loses its write cache. And
// when Linux fails to write a cached page back, it marks the page clean and reports the error
// once: the data can still be read for a while, and the next flush succeeds without it. So data is
// durable only if the session saw no new login and no failed flush between the write and the end
// of the flush. Otherwise it has to be written again.
//
// # Place
//
// ftlink/arbiter, hvd/volume and hvd/vdisk write through Write. hvd/writecache, which can't block,
// applies the same rule to the same count. hvd/iscsi keeps that count.
package persist

import (
	"context"
	"errors"
)

// Volume is a session with the shared volume.
type Volume interface {
	// Sync flushes the target's write cache.
	Sync(ctx context.Context) error
}

// Losses returns a count that changes whenever v may have lost unflushed writes, including at a
// failed flush of another user of the session. It is constant if v has no method Losses, so a
// wrapper around a session must forward that method.
func Losses(v Volume) uint64 {
	if counter, ok := v.(interface{ Losses() uint64 }); ok {
		return counter.Losses()
	}
	return 0
}

// attempts bounds how often Write writes. Whether to wait for a full pool is up to the caller.
const attempts = 3

// ErrLost means that the volume may have lost the data at every attempt.
var ErrLost = errors.New("the storage keeps losing what is written: it is full, or restarts again and again")

// Write calls write and flushes v, and repeats both if the data may have been lost in between.
// Each call of write must write all of the data. After an error the data may be readable without
// being durable, so reading it back proves nothing.
func Write(ctx context.Context, v Volume, write func() error) (err error) {
	for range attempts {
		before := Losses(v)
		if err := write(); err != nil {
			return err
		}
		if err = v.Sync(ctx); err == nil && Losses(v) != before {
			err = ErrLost
		}
		if err == nil || ctx.Err() != nil {
			break
		}
	}
	return err
}
