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
// found at once, and so is a backup that needs none. ctx bounds only the opening.
func Open(ctx context.Context, dest Destination, vm, id string, keys Keys) (stream.Source, error) {
	return open(ctx, dest, vm, id, keys, nil)
}

// Salvage is Open for a damaged backup: its stream has zeros in the place of bad clusters.
func Salvage(ctx context.Context, dest Destination, vm, id string, keys Keys) (stream.Source, *Losses, error) {
	losses := &Losses{}
	from, err := open(ctx, dest, vm, id, keys, losses)
	return from, losses, err
}

func open(ctx context.Context, dest Destination, vm, id string, keys Keys, losses *Losses) (stream.Source, error) {
	meant, err := lookUp(ctx, dest, vm, id)
	if err != nil {
		return nil, err
	}
	var c catalog
	var s *stored
	for _, part := range meant {
		if s == nil {
			c, s = part.in.catalog, part.backups.find(id)
		}
		if s == nil && id == "" {
			s = part.backups.latest()
		}
	}
	switch {
	case s == nil:
		return nil, notFound(dest, vm, id)
	case s.partial:
		return nil, fmt.Errorf("%w: backup %s has expired, and only the parts that later backups need are left", ErrNotFound, s.id)
	}
	chain, err := c.chain(s.folder, s)
	if err != nil {
		return nil, c.advise(err)
	}
	r := &reader{
		fetcher: fetcher{dest: dest, catalog: c, chain: chain, keys: keys, losses: losses}, header: s.m.header(),
		full: make(chan *batch, batches), free: make(chan *batch, batches),
	}
	r.header.VM = s.name
	if err := r.readSmallFiles(ctx); err != nil {
		return nil, c.advise(remember(ctx, dest, err))
	}
	for range batches {
		r.free <- &batch{}
	}
	ctx, r.stop = context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer close(r.full)
		r.produced = cmp.Or(r.produce(ctx, r.free, r.full), ctx.Err()) // Close drops batches
	}()
	return r, nil
}

// advise adds to a damage the newest backup that it doesn't affect.
func (c catalog) advise(err error) error {
	if d, ok := errors.AsType[*Damage](err); ok {
		for _, s := range slices.Backward(c) {
			if s.sound() && !slices.Contains(s.chainIDs(), d.ID) {
				return fmt.Errorf("%w; the newest backup that doesn't need it is %s", err, s.id)
			}
		}
	}
	return err
}

// reader hands out one batch while the next ones are fetched.
type reader struct {
	fetcher
	header stream.Header

	stop       context.CancelFunc
	full, free chan *batch
	produced   error // set when full is closed

	batch *batch
	runs  []stream.Run // what is left of it
	err   error        // that has ended the stream
}

func (r *reader) readSmallFiles(ctx context.Context) (err error) {
	m := r.chain[len(r.chain)-1]
	key := indexKey(m.Salt, nil)
	switch {
	case m.Encrypted && len(r.keys) == 0:
		return fmt.Errorf("%w: give its key file", ErrKey)
	case m.Encrypted:
		if key, err = r.readNewest(ctx, keyName); err != nil {
			return err
		}
	case len(r.keys) > 0:
		return fmt.Errorf("%w: if you trust backup %s, restore it without the key", ErrPlain, m.ID)
	}
	if r.sums, err = newSummer(key); err != nil {
		return &Damage{VM: m.VM, ID: m.ID, Text: err.Error()}
	}
	if r.header.Definition, err = r.readNewest(ctx, definitionName); err != nil {
		return err
	}
	r.header.Variables, err = r.readNewest(ctx, variablesName)
	return err
}

// readNewest reads a small file of the backup. Where damage is skipped, an older backup's will do.
func (r *reader) readNewest(ctx context.Context, name string) ([]byte, error) {
	b, err := r.readSmall(ctx, r.chain[len(r.chain)-1], name)
	if cause, damaged := skippable(err); damaged && r.losses != nil {
		for _, m := range slices.Backward(r.chain[:len(r.chain)-1]) {
			if b, err := r.readSmall(ctx, m, name); err == nil {
				r.losses.doubt(cause, "that of backup "+m.ID+" was taken")
				return b, nil
			}
		}
	}
	return b, err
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
	for len(r.runs) == 0 && r.err == nil {
		r.err = r.nextBatch(ctx)
	}
	if r.err != nil {
		return stream.Run{}, r.err
	}
	run := r.runs[0]
	r.runs = r.runs[1:]
	return run, nil
}

func (r *reader) nextBatch(ctx context.Context) (err error) {
	if r.batch != nil {
		r.free <- r.batch
	}
	defer context.AfterFunc(ctx, r.stop)()
	if r.batch = <-r.full; r.batch == nil {
		err = cmp.Or(r.produced, io.EOF)
	} else if err = r.settle(r.batch); err == nil {
		r.runs = r.batch.runs
		return nil
	}
	if r.stop(); ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err == io.EOF && r.losses != nil {
		_ = remember(ctx, r.dest, r.losses.Damage()) // the losses name the damage
	}
	return r.catalog.advise(remember(ctx, r.dest, err))
}

func (r *reader) Close() error {
	r.stop()
	for b := range r.full {
		b.fetched.Wait()
	}
	r.runs, r.err = nil, cmp.Or(r.err, context.Canceled)
	return nil
}
