package backup

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// Options say how a backup is written.
type Options struct {
	// Origin stands for the writer, such as a pair. Writers with different origins may share a
	// destination: none builds on another's backups, or removes them.
	Origin string
	// UUID is the VM's, if it is known. It saves a second open if another VM had the name.
	UUID string
	// Recipients can decrypt the backup; none: it isn't encrypted.
	Recipients Recipients
	// Full makes a backup that builds on no other.
	Full bool
}

// Opener returns a VM as it is now. With a mark, it may leave out what hasn't changed since.
type Opener func(ctx context.Context, mark string) (stream.Source, error)

var errOvertaken = errors.New("another backup of the VM to the same destination has overtaken this one")

// Write stores a backup of a VM, and removes what earlier ones have left unfinished. It builds on
// the VM's newest backup, unless that is damaged, has other disks or recipients, or ends a chain of
// 32. It calls open once, or twice if the first stream's changes turn out to be of no use, and
// closes the stream. After an error it removes what it has written, if the destination lets it.
func Write(ctx context.Context, dest Destination, vm string, open Opener, o Options) (*Manifest, error) {
	c, err := scan(ctx, dest, vm)
	if err != nil {
		return nil, err
	}
	from, parent, err := c.begin(ctx, open, o)
	if err != nil {
		return nil, err
	}
	// The source doesn't wait, and removing terabytes takes time. Prune reports failures.
	var cleaning sync.WaitGroup
	cleaning.Go(func() { _ = c.clean(ctx, dest, vm, o.Origin, true) })
	defer cleaning.Wait()

	w := &writer{dest: dest, to: o.Recipients, m: c.next(vm, from.Header(), parent, o)}
	if parent != nil && from.Header().Since == "" {
		w.base, err = c.chain(vm, parent)
	}
	if err == nil {
		err = w.store(ctx, from)
	}
	from.Close()
	if err == nil {
		err = w.publish(ctx)
	}
	if err != nil {
		return nil, w.retract(ctx, err)
	}
	// From here on others may rely on the backup, so it stays even if this fails.
	if err := dest.Remove(ctx, w.m.dir()+"/"+progressName); err != nil {
		return nil, err
	}
	return w.m, nil
}

// parent returns the backup that a new one can build on, or nil.
func (c catalog) parent(uuid string, o Options) *stored {
	p := c.newest(o.Origin, uuid)
	if o.Full || p == nil || !p.sound() || len(p.m.Chain)+1 >= maxChain ||
		p.m.KeyID != keyID(indexKey(p.m.Salt, o.Recipients)) {
		return nil
	}
	return p
}

// begin opens a stream that is whole, or has the changes since the parent.
func (c catalog) begin(ctx context.Context, open Opener, o Options) (stream.Source, *stored, error) {
	marks := []string{""}
	if p := c.parent(o.UUID, o); p != nil && p.m.Mark != "" {
		marks = []string{p.m.Mark, ""}
	}
	for _, mark := range marks {
		from, err := open(ctx, mark)
		if err != nil {
			return nil, nil, err
		}
		h := from.Header()
		p := c.parent(h.UUID, o)
		if p != nil && !p.m.extends(h.Disks) {
			p = nil
		}
		if err = h.Check(); err == nil && (h.Since == "" || p != nil && h.Since == p.m.Mark) {
			return from, p, nil
		}
		if from.Close(); err != nil {
			return nil, nil, err
		}
	}
	return nil, nil, fmt.Errorf("%w: it has only changes, and all was asked for", stream.ErrFormat)
}

// next returns the manifest of a new backup, without its files.
func (c catalog) next(vm string, h *stream.Header, parent *stored, o Options) *Manifest {
	var random [3]byte
	rand.Read(random[:])
	m := &Manifest{
		Format: format, VM: vm, UUID: h.UUID, Origin: o.Origin, Sequence: 1, Time: h.Time.UTC(),
		ID:          h.Time.UTC().Format(idTime) + "-" + originTag(o.Origin) + hex.EncodeToString(random[:]),
		Consistency: h.Consistency, Note: printable(h.Note), Mark: h.Mark, Disks: slices.Clone(h.Disks),
		Encrypted: len(o.Recipients) > 0, Salt: rand.Text(),
	}
	if len(c) > 0 {
		m.Sequence = uint32(max(0, c[len(c)-1].sequence()) + 1)
	}
	if parent != nil {
		m.Chain, m.Salt = append(slices.Clone(parent.m.Chain), parent.id), parent.m.Salt
	}
	m.KeyID = keyID(indexKey(m.Salt, o.Recipients))
	return m
}

// writer writes one backup.
type writer struct {
	dest Destination
	to   Recipients
	m    *Manifest
	base []*Manifest // to compare with
}

// names returns the files that the backup may have.
func (w *writer) names() []string {
	m := w.m
	names := []string{m.secret(definitionName), m.secret(variablesName), m.secret(keyName), spillName}
	for i := range m.Disks {
		names = append(names, m.imageName(i), m.indexName(i))
	}
	return names
}

func (w *writer) put(ctx context.Context, name string, content []byte) error {
	w.m.Files = append(w.m.Files, StoredFile{Name: name, Bytes: int64(len(content)), Sum: hexSum(content)})
	return w.dest.Put(ctx, w.m.dir()+"/"+name, content)
}

func (w *writer) putSecret(ctx context.Context, name string, plain []byte) error {
	if len(plain) == 0 {
		return nil
	}
	content, err := encrypt(plain, w.to)
	if err != nil {
		return err
	}
	return w.put(ctx, w.m.secret(name), content)
}

// store writes all files but the manifest.
func (w *writer) store(ctx context.Context, from stream.Source) error {
	h, key := from.Header(), indexKey(w.m.Salt, w.to)
	sums, err := newSummer(key)
	if err != nil {
		return err
	}
	if err := w.dest.Put(ctx, w.m.dir()+"/"+progressName, nil); err != nil {
		return err
	}
	if err := w.put(ctx, inventoryName, []byte(strings.Join(w.names(), "\n")+"\n")); err != nil {
		return err
	}
	u := newUploader(ctx, w.dest, w.m.dir())
	defer u.close()
	c := &copier{u: u, m: w.m, sums: sums, base: w.base, changes: h.Since != ""}
	if err := c.copy(from, w.to); err != nil {
		return err
	}
	for _, name := range c.spills {
		if err := w.dest.Remove(ctx, w.m.dir()+"/"+name); err != nil {
			return err
		}
	}
	if w.m.Encrypted {
		err = w.putSecret(ctx, keyName, key)
	}
	if err == nil {
		err = w.putSecret(ctx, definitionName, h.Definition)
	}
	if err == nil {
		err = w.putSecret(ctx, variablesName, h.Variables)
	}
	return err
}

// publish writes the manifest, and checks that nobody else has interfered (see the package).
func (w *writer) publish(ctx context.Context) error {
	m := w.m
	list, err := listFiles(ctx, w.dest, m.dir())
	if err != nil {
		return err
	}
	if !list.has(progressName) {
		return errOvertaken
	}
	b, err := m.encode()
	if err != nil {
		return err
	}
	if err := w.dest.Put(ctx, m.dir()+"/"+manifestName, b); err != nil {
		return err
	}
	c, err := scan(ctx, w.dest, m.VM)
	if err != nil {
		return err
	}
	switch s, p := c.find(m.ID), c.newest(m.Origin, m.UUID); {
	case s == nil || !s.inProgress:
		return errOvertaken
	case s.fault != "":
		return fmt.Errorf("the destination hasn't kept what was written: %s", s.fault)
	case m.Parent() != "" && p != nil && p.m.Sequence >= m.Sequence:
		return errOvertaken
	case !s.sound():
		return fmt.Errorf("backup %s, which this one builds on, was damaged or removed meanwhile", m.Parent())
	}
	return nil
}

// retract removes the backup after a failure, and returns that.
func (w *writer) retract(ctx context.Context, failure error) error {
	if d, ok := errors.AsType[*Damage](failure); ok && d.ID != w.m.ID {
		remember(ctx, w.dest, d)
		failure = fmt.Errorf("%w; the next backup will be a full one", failure)
	}
	ctx, cancel := lingering(ctx)
	defer cancel()
	_ = remove(ctx, w.dest, w.m.dir(), w.names()) // or the next backup does
	return failure
}
