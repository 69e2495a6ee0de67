// Package witness asks a mirror's witness for the third vote.
//
// A witness is a durable compare-and-swap register of one block: the first block of a LUN, or a
// file of duet witness. It knows nothing of votes. The hosts apply core.Witness.Vote to the block:
//
//	0 "DUETWITN"  8 version u32 = 1  16 witness ID  32 volume ID  48 disk ID  64 term u64
//	508 CRC32C of the bytes before it; all others are zero, and numbers little-endian
//
// A blank register gets a random ID, so a reinstalled witness can't repeat the votes of the old one.
package witness

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

// ErrHoldsData says that a witness has content that only [Prepare] with erase overwrites.
var ErrHoldsData = errors.New("it is erased only on request")

var errContended = errors.New("its block keeps changing, or the answers are lost")

// maxSwaps bounds the swaps of one call. Two hosts that race need up to three.
const maxSwaps = 8

// register is a witness's block. Its methods may be called concurrently.
type register interface {
	fmt.Stringer
	// read returns the block, which may not be durable yet.
	read(ctx context.Context) ([]byte, error)
	// swap replaces old with new, and reports true once that is durable. Otherwise it returns the
	// present block. That is new if the swap may have worked, and isn't known to be durable.
	swap(ctx context.Context, old, new []byte) (swapped bool, found []byte, err error)
	// probe fails if a swap couldn't be stored. It changes nothing, and returns when to repeat it.
	probe(ctx context.Context, block []byte) (again time.Duration, err error)
	// vacate fails if there is data around a block that isn't a record, or erases that.
	vacate(ctx context.Context, erase bool) error
	close()
}

// Client is one host's connection to a witness. Its methods may be called concurrently.
type Client struct {
	reg    register
	volume core.ID
	last   atomic.Pointer[[]byte]    // the latest record seen, which saves Claim a read
	due    atomic.Pointer[time.Time] // the next probe
}

// Open returns the client of a host for a volume's witness. It connects at the first call, and
// stays connected.
func Open(w hostcfg.Witness, host string, volume core.ID) *Client {
	return open(w, host, volume, voterPort)
}

func open(w hostcfg.Witness, host string, volume core.ID, port int) *Client {
	if w.LUN != nil {
		return &Client{reg: newLUN(*w.LUN, host, port), volume: volume}
	}
	return &Client{reg: newRemote(w.Address, w.Code, volume), volume: volume}
}

// String names the witness for people.
func (c *Client) String() string { return c.reg.String() }

// Close ends the connection.
func (c *Client) Close() error {
	c.reg.close()
	return nil
}

// Prepare makes w the witness of a volume, and proves that it can store a vote. One that is this
// volume's already keeps its ID and its vote. A Duet volume in use is never erased.
func Prepare(ctx context.Context, w hostcfg.Witness, host string, volume core.ID, erase bool) error {
	c := open(w, host, volume, setupPort)
	defer c.Close()
	if _, err := c.establish(ctx, true, erase); err != nil {
		return fmt.Errorf("witness %s: %w", c, err)
	}
	return nil
}

// Poll returns what the witness stores. It gives a blank one an ID. It also fails for one that
// can only be read, such as a LUN on a full NAS.
func (c *Client) Poll(ctx context.Context) (core.Witness, error) {
	r, err := c.establish(ctx, false, false)
	if due := c.due.Load(); err != nil || due != nil && time.Now().Before(*due) {
		return r.Witness, err
	}
	again, err := c.reg.probe(ctx, *c.last.Load())
	if err != nil {
		return r.Witness, fmt.Errorf("it can't store a vote: %w", err)
	}
	c.due.Store(new(time.Now().Add(again)))
	return r.Witness, nil
}

// establish returns this volume's record, and writes one if there is none.
func (c *Client) establish(ctx context.Context, rewrite, erase bool) (record, error) {
	block, err := c.reg.read(ctx)
	for range maxSwaps {
		if err != nil {
			return record{}, err
		}
		r, foreign := c.own(block)
		if foreign == nil && !rewrite {
			return r, nil
		}
		if foreign != nil {
			if err := c.vacate(ctx, block, foreign, erase); err != nil {
				// What was found may be the record that the other host has just written.
				if now, _ := c.reg.read(ctx); blank(block) && !blank(now) {
					block = now
					continue
				}
				return record{}, err
			}
			r = record{volume: c.volume}
			rand.Read(r.ID[:])
		}
		var swapped bool
		next := r.encode(len(block))
		if swapped, block, err = c.reg.swap(ctx, block, next); swapped {
			c.last.Store(&next)
			return r, nil
		}
	}
	return record{}, cmp.Or(err, errContended)
}

// vacate says why a block that isn't this volume's record can't be overwritten.
func (c *Client) vacate(ctx context.Context, block []byte, foreign error, erase bool) error {
	if erase || !bytes.HasPrefix(block, []byte(magic)) {
		if err := c.reg.vacate(ctx, erase); err != nil {
			return err
		}
	}
	if erase || blank(block) {
		return nil
	}
	return foreign
}

// own decodes a record of this volume.
func (c *Client) own(block []byte) (record, error) {
	r, ok := decode(block)
	switch {
	case !ok:
		return r, fmt.Errorf("it holds a damaged record or other data; %w", ErrHoldsData)
	case r.volume != c.volume:
		return r, fmt.Errorf("it is the witness of another volume, %x; %w", r.volume[:], ErrHoldsData)
	}
	c.last.Store(&block)
	return r, nil
}

// Claim asks for a vote, and reports true once the grant is durable. After an error the claim may
// have been stored, and can be repeated.
func (c *Client) Claim(ctx context.Context, claim core.Claim) (granted bool, err error) {
	var block []byte
	if last := c.last.Load(); last != nil {
		r, _ := decode(*last)
		if _, granted := r.Vote(claim); granted {
			block = *last // the swap checks it
		}
	}
	if block == nil {
		block, err = c.reg.read(ctx)
	}
	for range maxSwaps {
		if err != nil || blank(block) {
			return false, err
		}
		var r record
		if r, err = c.own(block); err != nil {
			return false, err
		}
		if r.Witness, granted = r.Vote(claim); !granted {
			return false, nil
		}
		// Also if nothing changes: a grant that was merely read may be in a write cache.
		next := r.encode(len(block))
		if granted, block, err = c.reg.swap(ctx, block, next); granted {
			c.last.Store(&next)
			return true, nil
		}
	}
	return false, cmp.Or(err, errContended)
}
