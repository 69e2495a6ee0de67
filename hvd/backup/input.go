package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/zeebo/xxh3"
)

// cleanupLimit is how long work that was cancelled may clean up.
const cleanupLimit = 10 * time.Second

// lingering returns a context that ends cleanupLimit after ctx.
func lingering(ctx context.Context) (_ context.Context, stop func()) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	forget := context.AfterFunc(ctx, func() { time.AfterFunc(cleanupLimit, cancel) })
	return later, func() {
		forget()
		cancel()
	}
}

// Damage is a fault in a stored backup. It is an ErrDamaged.
type Damage struct {
	VM, ID string
	Text   string // names the file
	// Dependents are the backups that build on this one.
	Dependents []string

	withheld bool // the server refuses the file, but may still have it
}

func (d *Damage) Is(target error) bool { return target == ErrDamaged }

func (d *Damage) Error() string {
	line := fmt.Sprintf("backup %s of %s is damaged: %s", d.ID, d.VM, d.Text)
	switch n := len(d.Dependents); n {
	case 0:
		return line
	case 1:
		return fmt.Sprintf("%s; backup %s depends on it", line, d.Dependents[0])
	default:
		return fmt.Sprintf("%s; %d backups depend on it, %s to %s", line, n, d.Dependents[0], d.Dependents[n-1])
	}
}

// remember marks damage at the destination, if err is any, so that no new backup builds on it. It
// returns err, with a remark if the destination has taken no mark.
func remember(ctx context.Context, dest Destination, err error) error {
	d, ok := errors.AsType[*Damage](err)
	if !ok {
		return err
	}
	ctx, cancel := lingering(ctx)
	defer cancel()
	dir := d.VM + "/" + d.ID + "/"
	// A full disk may still take an empty file, and nearly always lets one be removed.
	failed := dest.Put(ctx, dir+dated(failedName), nil)
	if dest.Put(ctx, dir+damagedName, []byte(d.Text+"\n")) == nil || failed == nil {
		return err
	}
	list, _ := listFiles(ctx, dest, d.VM+"/"+d.ID)
	list.removeKinds(ctx, dest, dir, "", checkedName)
	return fmt.Errorf("%w; it can't be marked as damaged (%v), so make the next backup with --full", err, failed)
}

// dated returns the name of today's note of a kind.
func dated(kind string) string { return kind + "." + time.Now().UTC().Format(checkedTime) }

// removeKinds removes the notes of some kinds, but for one. The destination may be read-only.
func (list files) removeKinds(ctx context.Context, dest Destination, dir, but string, kinds ...string) {
	for name := range list {
		if name != but && slices.Contains(kinds, kindOf(name)) {
			_ = dest.Remove(ctx, dir+name)
		}
	}
}

// source is a stored file that is read.
type source struct {
	StoredFile
	dest Destination
	of   *Manifest
}

func (m *Manifest) source(d Destination, name string) source { return source{m.file(name), d, m} }

// folder is the ID of the folder that has it.
func (s source) folder() string { return cmp.Or(s.From, s.of.ID) }

func (s source) dir() string { return s.of.VM + "/" + s.folder() }

func (s source) damage(text string) error { return &Damage{VM: s.of.VM, ID: s.of.ID, Text: text} }

func (s source) readAt(ctx context.Context, p []byte, offset int64) error {
	if offset+int64(len(p)) > s.Bytes {
		return s.damage("its index points beyond the end of " + s.Name)
	}
	for len(p) > 0 {
		name, at, left := s.locate(offset)
		n := min(left, int64(len(p)))
		err := s.dest.Read(ctx, s.dir()+"/"+name, at, p[:n])
		if unreadable(err) {
			err = s.readAgain(ctx, name, at, p[:n])
		}
		switch {
		case errors.Is(err, ErrDamaged), errors.Is(err, ErrRefused):
			return err
		case err != nil:
			return s.explain(ctx, fmt.Errorf("%s/%s can't be read: %w", s.dir(), name, err))
		}
		p, offset = p[n:], offset+n
	}
	return nil
}

// explain tells a file that is missing or short from a backup that was pruned meanwhile, and from
// a destination that has failed.
func (s source) explain(ctx context.Context, failure error) error {
	files, err := listFiles(ctx, s.dest, s.of.dir())
	if err == nil && !files.has(manifestName) && !files.has(progressName) {
		return fmt.Errorf("%w: %s has disappeared from %s", ErrNotFound, s.of.dir(), s.dest)
	}
	if err == nil && s.From != "" {
		files, err = listFiles(ctx, s.dest, s.dir())
	}
	if err == nil && files.lack(s.StoredFile) != "" {
		return s.damage(files.lack(s.StoredFile))
	}
	return failure
}

// head returns the file's head, checked.
func (s source) head(ctx context.Context) ([]byte, error) {
	b := make([]byte, s.HeadBytes)
	if err := s.readAt(ctx, b, 0); err != nil {
		return nil, err
	}
	if len(b) > 0 && hexSum(b) != s.HeadSum {
		return nil, s.damage(mismatch(s.Name))
	}
	return b, nil
}

// input reads what follows a file's head, in order.
type input struct {
	source
	offset int64
	buf    []byte
	hash   *xxh3.Hasher
	ended  bool
}

func newInput(s source, buffer int64) *input {
	return &input{source: s, offset: s.HeadBytes, buf: make([]byte, min(buffer, s.Bytes)), hash: xxh3.New()}
}

// next returns the next bytes, or none at the end. The last ones come with an error unless the
// file's checksum is right.
func (in *input) next(ctx context.Context) ([]byte, error) {
	if in.ended {
		return nil, nil
	}
	b := in.buf[:min(int64(len(in.buf)), in.Bytes-in.offset)]
	if err := in.readAt(ctx, b, in.offset); err != nil {
		return nil, err
	}
	in.hash.Write(b)
	in.offset += int64(len(b))
	if in.ended = in.offset == in.Bytes; in.ended && hexOf(in.hash.Sum128()) != in.Sum {
		return b, in.damage(mismatch(in.Name))
	}
	return b, nil
}
