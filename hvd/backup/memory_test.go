package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/backuptest"
)

// memory is a destination whose operations can be watched, delayed and failed.
type memory struct {
	*disk
	maxFile int64
	// before and after are called around each operation. An error of after hides its success.
	before, after func(op, name string) error
	hangs         string // the operation that ends only with its context
}

// disk is what several users of a destination share. Files are replaced, never changed.
type disk struct {
	mu    sync.Mutex
	files map[string][]byte
	open  int
}

func newMemory() *memory { return &memory{disk: &disk{files: map[string][]byte{}}} }

func (m *memory) clone() *memory {
	return &memory{disk: &disk{files: maps.Clone(m.files)}, maxFile: m.maxFile}
}

func (m *memory) do(ctx context.Context, op, name string, f func() error) (err error) {
	if m.before != nil {
		err = m.before(op, name)
	}
	if op == m.hangs {
		<-ctx.Done()
	}
	if err = errors.Join(err, context.Cause(ctx)); err != nil {
		return err
	}
	m.mu.Lock()
	err = f()
	m.mu.Unlock()
	if err == nil && m.after != nil {
		err = m.after(op, name)
	}
	return err
}

func (m *memory) String() string { return "memory" }
func (m *memory) Close() error   { return nil }
func (m *memory) MaxFile() int64 { return m.maxFile }

func (m *memory) List(ctx context.Context, dir string) (list []Entry, err error) {
	err = m.do(ctx, "list", dir, func() error {
		for _, name := range slices.Sorted(maps.Keys(m.files)) {
			if rest, ok := strings.CutPrefix(name, strings.TrimPrefix(dir+"/", "/")); ok {
				first, _, isDir := strings.Cut(rest, "/")
				list = append(list, Entry{first, int64(len(m.files[name])), isDir})
			}
		}
		list = slices.CompactFunc(list, func(a, b Entry) bool { return a.Name == b.Name })
		return nil
	})
	return list, err
}

func (m *memory) Read(ctx context.Context, name string, offset int64, p []byte) error {
	return m.do(ctx, "read", name, func() error {
		b, ok := m.files[name]
		if !ok {
			return fs.ErrNotExist
		}
		_, err := bytes.NewReader(b).ReadAt(p, offset)
		return err
	})
}

func (m *memory) set(ctx context.Context, op, name string, b []byte) error {
	return m.do(ctx, op, name, func() error {
		m.files[name] = b
		return nil
	})
}

func (m *memory) Put(ctx context.Context, name string, content []byte) error {
	if err := m.set(ctx, "put", name+TempSuffix, nil); err != nil {
		return err
	}
	return m.do(ctx, "rename", name, func() error {
		if _, ok := m.files[name+TempSuffix]; !ok {
			return fs.ErrNotExist
		}
		delete(m.files, name+TempSuffix)
		m.files[name] = bytes.Clone(content)
		return nil
	})
}

func (m *memory) Remove(ctx context.Context, name string) error {
	return m.do(ctx, "remove", name, func() error {
		delete(m.files, name)
		return nil
	})
}

func (m *memory) RemoveDir(ctx context.Context, dir string) error {
	return m.do(ctx, "rmdir", dir, func() error { return nil })
}

func (m *memory) Create(ctx context.Context, name string, head int) (File, error) {
	if err := m.set(ctx, "create", name, nil); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.open++
	return &memoryFile{ctx, m, name, [][]byte{make([]byte, head)}}, nil
}

// memoryFile appears with its content when it is committed, even if it was removed, as on S3.
type memoryFile struct {
	ctx   context.Context
	m     *memory
	name  string
	parts [][]byte
}

func (f *memoryFile) Write(p []byte) error {
	f.parts = append(f.parts, bytes.Clone(p))
	return f.m.do(f.ctx, "write", f.name, func() error { return nil })
}

func (f *memoryFile) Commit(head []byte) error {
	b := bytes.Join(f.parts, nil)
	if len(head) != len(f.parts[0]) || f.m.maxFile > 0 && int64(len(b)) > f.m.maxFile {
		return io.ErrShortWrite
	}
	copy(b, head)
	return f.m.set(f.ctx, "commit", f.name, b)
}

func (f *memoryFile) Close() {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.m.open--
}

func (m *memory) flip(name string, bit int) {
	m.files[name] = bytes.Clone(m.files[name])
	m.files[name][bit/8] ^= 1 << (bit % 8)
}

// history makes backups of a VM, and knows what each must contain.
type history struct {
	t    testing.TB
	vm   *backuptest.VM
	dest Destination
	Options
	keys    Keys
	keyFile string
	moments map[int64]*backuptest.VM // by time
}

func newHistory(t testing.TB, dest Destination, vm *backuptest.VM, encrypted bool) *history {
	h := &history{t: t, vm: vm, dest: dest, moments: map[int64]*backuptest.VM{}}
	if encrypted {
		h.newKey()
	}
	return h
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (h *history) newKey() {
	file, recipient, _ := NewKey(h.vm.Time)
	h.Recipients = append(h.Recipients, must(ParseRecipients(recipient))...)
	h.keys, h.keyFile = append(h.keys, must(ParseKeys(file))...), file
}

func (h *history) try(dest Destination) (*Manifest, error) {
	m, err := Write(context.Background(), dest, "db", h.vm.Open, h.Options)
	if h.vm.Last != nil {
		h.moments[h.vm.Last.Time.Unix()] = h.vm.Last
	}
	return m, err
}

func (h *history) backUp() *Manifest {
	h.t.Helper()
	m, err := h.try(h.dest)
	if err != nil {
		h.t.Fatal(err)
	}
	return m
}

func (h *history) restore(m *Manifest) error {
	s, err := Open(context.Background(), h.dest, "db", m.ID, map[bool]Keys{true: h.keys}[m.Encrypted])
	if err != nil {
		return err
	}
	return h.moments[m.Time.Unix()].Equal(context.Background(), s)
}

func (h *history) list() []Backup { return must(List(context.Background(), h.dest, "")) }

// restoreAll checks each listed backup, and returns their IDs.
func (h *history) restoreAll() (ids []string) {
	h.t.Helper()
	for _, b := range h.list() {
		if err := h.restore(b.Manifest); err != nil {
			h.t.Fatalf("backup %s: %v", b.ID, err)
		}
		ids = append(ids, b.ID)
	}
	return ids
}

// noLeftovers fails if there is a file that no listed backup has.
func (h *history) noLeftovers() {
	h.t.Helper()
	m := h.dest.(*memory)
	left := maps.Clone(m.files)
	all := must(ListAll(context.Background(), h.dest, ""))
	for _, b := range slices.Concat(all.Backups, all.Parents) {
		for _, name := range []string{manifestName, finishedName, b.label().String(), checkedName + "." + b.Checked.Format(checkedTime)} {
			delete(left, path.Join(b.dir(), name))
		}
		if b.ParentOnly {
			delete(left, path.Join(b.dir(), expiredName))
		}
		for _, id := range b.Chain {
			if _, isLink := m.files[path.Join(b.VM, id, linkName)]; !isLink {
				continue
			}
			for _, d := range b.Disks {
				for _, name := range []string{linkName, inventoryName, d.Name + imageSuffix, d.Name + indexSuffix} {
					delete(left, path.Join(b.VM, id, name))
				}
			}
		}
		for _, f := range b.Files {
			dir := b.dir()
			if f.From != "" {
				dir = path.Join(b.VM, f.From)
				delete(left, path.Join(dir, inventoryName))
			}
			for name := range f.pieces() {
				delete(left, path.Join(dir, name))
			}
		}
	}
	if len(left) > 0 || m.open != 0 {
		h.t.Fatalf("%d files are open, and these are left: %v", m.open, slices.Sorted(maps.Keys(left)))
	}
}

func lowerMaxEarly(t *testing.T, n int) {
	was := maxEarly
	maxEarly = n
	t.Cleanup(func() { maxEarly = was })
}

func lowerLayers(t *testing.T, bytes uint64) {
	size, time := minLayer, minLayerTime
	minLayer, minLayerTime = bytes, 0
	t.Cleanup(func() { minLayer, minLayerTime = size, time })
}
