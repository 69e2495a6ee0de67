package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"filippo.io/age"
	"github.com/duet-ft/duet/hvd/backup/stream"
)

// Open returns a backup as a whole stream without early runs; for an empty id, the newest under
// that name, whoever's it is: a restore asks Wanted.Newest first.
// Every cluster is checked: damage ends the stream with an ErrDamaged. A missing or wrong key is
// found at once. ctx bounds only the opening.
func Open(ctx context.Context, dest Destination, vm, id string, keys Keys) (stream.Source, error) {
	c, err := scan(ctx, dest, vm)
	if err != nil {
		return nil, err
	}
	s := c.find(id)
	if id == "" {
		s = c.latest()
	}
	if s == nil || !s.hasManifest {
		return nil, notFound(dest, vm, id)
	}
	chain, err := c.chain(vm, s)
	if err != nil {
		return nil, c.advise(err)
	}
	r := &reader{
		fetcher: fetcher{dest: dest, chain: chain, keys: keys}, header: s.m.header(), catalog: c,
		full: make(chan *batch), free: make(chan *batch, 2),
	}
	if err := r.readSmallFiles(ctx); err != nil {
		remember(ctx, dest, err)
		return nil, c.advise(err)
	}
	r.free <- &batch{}
	r.free <- &batch{}
	ctx, r.stop = context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer close(r.full)
		r.err = cmp.Or(r.produce(ctx, r.free, r.full), ctx.Err()) // Close drops batches
		remember(ctx, dest, r.err)
	}()
	return r, nil
}

// latest returns the newest backup, even if it is damaged: restoring an older one is the user's
// decision. A backup without a usable manifest is placed by the time in its ID.
func (c catalog) latest() (latest *stored) {
	for _, s := range slices.Backward(c) {
		if s.hasManifest && (latest == nil || s.m == nil && s.id > latest.id) {
			latest = s
		}
	}
	return latest
}

// advise adds to a damage the newest backup that it doesn't affect.
func (c catalog) advise(err error) error {
	if d, ok := errors.AsType[*Damage](err); ok {
		for _, s := range slices.Backward(c) {
			if s.sound() && s.id != d.ID && !slices.Contains(s.m.Chain, d.ID) {
				return fmt.Errorf("%w; the newest backup that doesn't need it is %s", err, s.id)
			}
		}
	}
	return err
}

// reader hands out one batch while the next is fetched.
type reader struct {
	fetcher
	header  stream.Header
	catalog catalog

	stop       context.CancelFunc
	full, free chan *batch
	err        error // set when full is closed

	batch *batch
	runs  []stream.Run // what is left of it
}

func (r *reader) readSmallFiles(ctx context.Context) (err error) {
	m := r.chain[len(r.chain)-1]
	key := indexKey(m.Salt, nil)
	if m.Encrypted {
		if len(r.keys) == 0 {
			return fmt.Errorf("%w: give its key file", ErrKey)
		}
		if key, err = r.readSmall(ctx, m, keyName); err != nil {
			return err
		}
	}
	if r.sums, err = newSummer(key); err != nil {
		return &Damage{VM: m.VM, ID: m.ID, Text: err.Error()}
	}
	if r.header.Definition, err = r.readSmall(ctx, m, definitionName); err != nil {
		return err
	}
	r.header.Variables, err = r.readSmall(ctx, m, variablesName)
	return err
}

// readSmall returns nil if the backup has no such file.
func (r *reader) readSmall(ctx context.Context, m *Manifest, name string) ([]byte, error) {
	s := m.source(r.dest, m.secret(name))
	switch {
	case s.Name == "":
		return nil, nil
	case s.Bytes > maxSmall:
		return nil, s.damage(s.Name + " is too large")
	}
	b, err := newInput(s, maxSmall).next(ctx)
	if err != nil || !m.Encrypted {
		return b, err
	}
	b, err = decrypt(b, r.keys)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return nil, fmt.Errorf("%w, and not to a key of this key file", ErrKey)
	} else if err != nil {
		return nil, s.damage(s.Name + " can't be decrypted")
	}
	return b, nil
}

func (r *reader) Header() *stream.Header { return &r.header }

func (r *reader) Next(ctx context.Context) (stream.Run, error) {
	for len(r.runs) == 0 {
		if r.batch != nil {
			r.free <- r.batch
			r.batch = nil
		}
		select {
		case r.batch = <-r.full:
		case <-ctx.Done():
			return stream.Run{}, context.Cause(ctx)
		}
		switch {
		case r.batch != nil:
			r.runs = r.batch.runs
		case r.err == nil:
			return stream.Run{}, io.EOF
		default:
			return stream.Run{}, r.catalog.advise(r.err)
		}
	}
	run := r.runs[0]
	r.runs = r.runs[1:]
	return run, nil
}

func (r *reader) Close() error {
	r.stop()
	for range r.full {
	}
	return nil
}
