package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// Options say how a backup is written.
type Options struct {
	// Origin stands for the writer, such as a pair. Writers with different origins may share a
	// destination: none builds on another's backups, or removes them.
	Origin string
	// UUID is the VM's, if it is known. It finds the backups of a renamed VM, and saves a second
	// open if another VM had the name.
	UUID string
	// Pair identifies the VM's pair where Origin doesn't. A VM that was restored on another pair
	// under another name has the same UUID, and must not be taken for a renamed one.
	Pair string
	// Recipients can decrypt the backup; none: it isn't encrypted.
	Recipients Recipients
	// Full makes a backup that builds on no other.
	Full bool
	// Distrust is the ID of a damaged backup. Nothing builds on it, whatever the destination says.
	Distrust string
	// Keep, the time and that of the next backup say how long this one is likely to be kept, and
	// so what it should build on. Times that are zero follow from the last interval.
	Keep      Retention
	Now, Next time.Time
}

// Opener returns a VM as it is now. With a mark, it may leave out what hasn't changed since.
type Opener func(ctx context.Context, mark string) (stream.Source, error)

var (
	errOvertaken = errors.New("another backup of the VM to the same destination has overtaken this one")
	errNotKept   = errors.New("the destination hasn't kept what was written")
)

// Write stores a backup of a VM, and removes what earlier ones have left unfinished. It builds on
// an earlier backup, unless the newest one is damaged or has other disks or recipients. It calls
// open once, or twice if the first stream's changes turn out to be of no use, and closes the stream.
//
// If the stream or the network fails, what has arrived stays for the next call. So it does if ctx
// ends with stream.ErrInterrupted as its cause. After any other cause, and if the destination is
// full, Write removes what it has written, if the destination lets it.
func Write(ctx context.Context, dest Destination, vm string, open Opener, o Options) (*Manifest, error) {
	f, err := home(ctx, dest, vm, o)
	if err != nil {
		return nil, err
	}
	c := f.catalog
	from, b, err := c.begin(ctx, open, c.attempts(ctx, dest, o.Origin), o)
	if err != nil {
		return nil, err
	}
	w := &writer{dest: dest, to: o.Recipients, m: f.next(vm, from.Header(), b, o)}
	w.newest = c.newest(o.Origin, w.m.UUID)
	used := map[string]bool{}
	for _, f := range w.m.Files {
		used[f.From] = true
	}
	// What follows a failure may take cleanupLimit in all.
	failing, fail := context.WithCancel(ctx)
	defer fail()
	ending, stop := lingering(failing)
	defer stop()
	// Removing terabytes takes time. Prune reports failures.
	var cleaning sync.WaitGroup
	beginning := w.m.label()
	cleaning.Go(func() { _ = c.clean(failing, dest, f.name, o.Origin, &beginning, used) })
	defer cleaning.Wait()

	if b.parent != nil {
		w.base, err = c.chain(f.name, b.parent)
	}
	if b.attempt != nil {
		w.base = append(w.base, b.attempt)
	}
	if err == nil {
		err = w.store(ctx, ending, inherit(from, b), fail)
	}
	from.Close()
	if err == nil {
		err = w.publish(ctx)
	}
	if err != nil {
		fail()
		return nil, w.retract(ctx, ending, err, used)
	}
	// From here on others may rely on the backup, so it stays even if this fails. On a destination
	// that has just become full, removing in-progress says the same.
	if err := dest.Put(ctx, w.m.dir()+"/"+finishedName, nil); err != nil && dest.Remove(ctx, w.m.dir()+"/"+progressName) != nil {
		return nil, err
	}
	cleaning.Wait()
	if c, err := scan(ctx, dest, f.name); err == nil {
		_ = c.clean(ctx, dest, f.name, o.Origin, nil, nil) // the login may not be allowed to
	}
	return w.m, nil
}

// resumable reports whether a failure leaves layers that are worth keeping.
func resumable(ctx context.Context, failure error) bool {
	if ctx.Err() != nil {
		return errors.Is(context.Cause(ctx), stream.ErrInterrupted)
	}
	return !slices.ContainsFunc([]error{ErrFull, ErrDamaged, errOvertaken, errNotKept, stream.ErrFormat}, func(e error) bool {
		return errors.Is(failure, e)
	})
}

// begin opens a stream that is whole, or has the changes since the basis.
func (c catalog) begin(ctx context.Context, open Opener, attempts []*Manifest, o Options) (stream.Source, basis, error) {
	first := c.basis(attempts, o.UUID, o, func(*Manifest, bool) bool { return true })
	for _, mark := range slices.Compact([]string{first.mark(), ""}) {
		from, err := open(ctx, mark)
		if err != nil {
			return nil, basis{}, err
		}
		h := from.Header()
		b := c.basis(attempts, h.UUID, o, func(m *Manifest, exactly bool) bool {
			return slices.Equal(m.Disks, h.Disks) || !exactly && m.extends(h.Disks)
		})
		if err = h.Check(); err == nil && (h.Since == "" || h.Since == b.mark()) {
			return from, b, nil
		}
		if from.Close(); err != nil {
			return nil, basis{}, err
		}
	}
	return nil, basis{}, fmt.Errorf("%w: it has only changes, and all was asked for", stream.ErrFormat)
}

// next returns the manifest of a new backup, without its own files.
func (f vmFolder) next(vm string, h *stream.Header, b basis, o Options) *Manifest {
	var random [3]byte
	rand.Read(random[:])
	m := &Manifest{
		Format: format, VM: f.name, UUID: h.UUID, Origin: o.Origin, Pair: o.Pair, Time: h.Time.UTC(),
		ID:          h.Time.UTC().Format(idTime) + "-" + originTag(o.Origin) + hex.EncodeToString(random[:]),
		Consistency: h.Consistency, Level: b.level, Interim: b.interim, Mark: h.Mark, Since: h.Since, Disks: slices.Clone(h.Disks),
		Encrypted: len(o.Recipients) > 0, Salt: rand.Text(), LeftOut: h.LeftOut,
	}
	if vm != f.name {
		m.Renamed = vm
	}
	f.number(m)
	if p := b.parent; p != nil {
		m.Chain, m.Salt = append(slices.Clone(p.m.Chain), p.id), p.m.Salt
	}
	if a := b.attempt; a != nil {
		m.Salt = a.Salt
		for disk := range a.Disks {
			for _, l := range a.layers(disk) {
				l.image.From, l.index.From = cmp.Or(l.image.From, a.ID), cmp.Or(l.index.From, a.ID)
				m.Files = append(m.Files, l.image, l.index)
			}
		}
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
	// newest is the last backup that was finished when this one began, or nil.
	newest *stored

	checkpoints int
}

// names returns the files that the backup may have.
func (w *writer) names() []string {
	m := w.m
	names := []string{m.secret(definitionName), m.secret(variablesName), m.secret(keyName)}
	names = append(names, numberName, expiredName, failedName) // release 0.3.0 doesn't know these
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

// checkpoint notes the layers that are finished.
func (w *writer) checkpoint(ctx context.Context) error {
	b, err := w.m.encode()
	if err != nil {
		return err
	}
	w.checkpoints++
	return w.dest.Put(ctx, w.m.dir()+"/"+checkpointName(w.checkpoints), b)
}

// store writes all files but the manifest. If the stream is interrupted, it calls lost, and stores
// what it has until ending ends.
func (w *writer) store(ctx, ending context.Context, from *inheriting, lost func()) error {
	h, key := from.Header(), indexKey(w.m.Salt, w.to)
	sums, err := newSummer(key)
	if err != nil {
		return err
	}
	// The label comes first, so that a backup in progress is never taken for another VM's.
	for _, name := range []string{w.m.label().String(), progressName} {
		if err := w.dest.Put(ctx, w.m.dir()+"/"+name, nil); err != nil {
			return err
		}
	}
	if err := w.put(ctx, inventoryName, []byte(strings.Join(w.names(), "\n")+"\n")); err != nil {
		return err
	}
	u := newUploader(ending, w.dest, w.m.dir())
	defer u.close()
	defer context.AfterFunc(ctx, func() {
		if !resumable(ctx, nil) {
			u.fail(context.Cause(ctx))
		}
	})()
	if err := (&copier{writer: w, u: u, sums: sums}).copy(ctx, from, lost); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	w.m.Consistency, w.m.Note = h.Consistency, printable(h.Note) // as they are at the stream's end
	w.m.noteGaps(from)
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
	case s == nil || !s.inProgress || !c.stillOffers(m):
		return errOvertaken
	case s.fault != "":
		return fmt.Errorf("%w: %s", errNotKept, s.fault)
	case len(w.base) > 0 && w.finishedSince(p), w.newest != nil && !c.lasting(m.Sources(), w.newest):
		return errOvertaken
	case !s.sound():
		return fmt.Errorf("%w: backup %s, which this one builds on, was damaged or removed meanwhile", errNotKept, m.Parent())
	}
	return nil
}

// finishedSince reports whether a backup was finished after this one began. It may have begun
// earlier, so its sequence number can be lower than this one's.
func (w *writer) finishedSince(s *stored) bool {
	return s != nil && (w.newest == nil || s.id != w.newest.id && s.m.Sequence >= w.newest.m.Sequence)
}

// retract removes the backup after a failure, unless it has layers to keep, and returns the failure.
// It has time until ending ends. used are the folders of the attempts that it has resumed.
func (w *writer) retract(ctx, ending context.Context, failure error, used map[string]bool) error {
	keep, folders := resumable(ctx, failure), []string{w.m.ID}
	if !keep && (ctx.Err() != nil || errors.Is(failure, ErrFull)) {
		folders = slices.AppendSeq(folders, maps.Keys(used))
	}
	if d, ok := errors.AsType[*Damage](failure); ok && d.ID != w.m.ID {
		if unmarked := remember(ending, w.dest, failure); unmarked != failure {
			failure = unmarked
		} else {
			failure = fmt.Errorf("%w; the next backup won't build on it", failure)
		}
	}
	if keep && w.checkpoints > 0 {
		return failure
	}
	if w.dest.Remove(ending, w.m.dir()+"/"+manifestName) == nil { // or the next backup does
		_ = sweep(ending, w.dest, w.m.VM, folders, w.names())
	}
	return failure
}
