package backup

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/backuptest"
)

// threeBackups returns a chain whose last backup needs all data of the others.
func threeBackups(t testing.TB, encrypted bool) (*history, *memory, []*Manifest) {
	dest := newMemory()
	h := newHistory(t, dest, backuptest.New(1, 8*cluster), encrypted)
	var chain []*Manifest
	for i := range uint64(3) {
		h.vm.Write(0, 2*i, 1)
		h.vm.Discard(0, 7, 1)
		chain = append(chain, h.backUp())
	}
	return h, dest, chain
}

// TestDamagedFiles flips bits in each file of the middle backup, shortens it and removes it.
func TestDamagedFiles(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for _, encrypted := range []bool{false, true} {
		h, sound, chain := threeBackups(t, encrypted)
		for _, name := range slices.Sorted(maps.Keys(sound.files)) {
			if path.Dir(name) != chain[1].dir() || len(sound.files[name]) == 0 {
				continue
			}
			bits := 8 * len(sound.files[name])
			for _, bit := range []int{0, bits - 1, random.IntN(bits), min(bits-2, 8*(cluster+1000)), -1, -2} {
				dest := sound.clone()
				switch h.dest = dest; bit {
				case -1:
					dest.files[name] = dest.files[name][:bits/8-1]
				case -2:
					delete(dest.files, name)
				default:
					dest.flip(name, bit)
				}
				checkDamage(t, h, chain, name)
			}
		}
	}
}

func checkDamage(t *testing.T, h *history, chain []*Manifest, name string) {
	t.Helper()
	r, err := Verify(t.Context(), h.dest, "db", chain[2].ID, nil)
	if !errors.Is(err, ErrDamaged) || len(r.Damage) != 1 {
		t.Fatalf("%s: %v", name, err)
	}
	for _, word := range []string{"backup " + chain[1].ID + " of db", path.Base(name), chain[2].ID + " depends"} {
		if !strings.Contains(err.Error(), word) {
			t.Errorf("%q lacks %q", err, word)
		}
	}
	for _, b := range h.list() {
		if b.API().Damaged == (b.ID == chain[0].ID) {
			t.Errorf("%s: %s is listed with damage %q", name, b.ID, b.Damage)
		}
	}
	if err := h.restore(chain[2]); err != nil && (!errors.Is(err, ErrDamaged) || !strings.HasSuffix(err.Error(), chain[0].ID)) {
		t.Errorf("%s: the restore ends with %v", name, err)
	}
	if next := h.backUp(); next.Parent() != "" {
		t.Errorf("%s: the next backup builds on %v", name, next.Chain)
	}
}

// TestRestoreFindsDamage has nobody verify first. A later Verify finds the file repaired.
func TestRestoreFindsDamage(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		h, dest, chain := threeBackups(t, encrypted)
		for name, bit := range map[string]int{
			chain[0].dir() + "/" + chain[0].imageName(0):           8 * (cluster + 1000),
			chain[0].dir() + "/root.index":                         8 * 3, // moves a cluster
			chain[2].dir() + "/" + chain[2].secret(definitionName): 8 * 14,
		} {
			dest.flip(name, bit)
			if err := h.restore(chain[2]); !errors.Is(err, ErrDamaged) || h.list()[2].Damage == "" {
				t.Errorf("%s: %v", name, err)
			}
			dest.flip(name, bit)
			var done, total int64
			r, err := Verify(t.Context(), dest, "", "", func(d, t int64) { done, total = d, t })
			if err != nil || h.list()[2].Damage != "" || done != total || total != r.Bytes || total == 0 {
				t.Errorf("%s, repaired: %v after %d of %d bytes", name, err, done, total)
			}
		}
	}
}

func TestComparingFindsDamage(t *testing.T) {
	h, dest, chain := threeBackups(t, false)
	dest.flip(chain[0].dir()+"/root.index", 8*10)
	h.vm.Forgot = true
	if _, err := h.try(dest); !errors.Is(err, ErrDamaged) {
		t.Fatal(err)
	}
	if m := h.backUp(); m.Parent() != "" || h.restore(m) != nil {
		t.Errorf("the next backup builds on %v", m.Chain)
	}
}

// TestNewestIsNeverSkipped: a restore doesn't silently take an older backup.
func TestNewestIsNeverSkipped(t *testing.T) {
	_, dest, chain := threeBackups(t, false)
	dest.flip(chain[2].dir()+"/"+manifestName, 100)
	if _, err := Open(t.Context(), dest, "db", "", nil); !errors.Is(err, ErrDamaged) || !strings.HasSuffix(err.Error(), chain[1].ID) {
		t.Error(err)
	}
	for _, id := range []string{"20200101-000000-0000000000", "../x"} {
		_, err1 := Open(t.Context(), dest, "db", id, nil)
		_, err2 := Verify(t.Context(), dest, "", id, nil)
		if !errors.Is(err1, ErrNotFound) || !errors.Is(err2, ErrNotFound) {
			t.Errorf("%s: %v, %v", id, err1, err2)
		}
	}
}

func TestFailingDestinationIsNoDamage(t *testing.T) {
	h, dest, chain := threeBackups(t, false)
	dest.before = func(op, name string) error {
		if op == "read" && strings.HasSuffix(name, ".qcow2") {
			return io.ErrUnexpectedEOF
		}
		return nil
	}
	_, err := Verify(t.Context(), dest, "", "", nil)
	for _, err := range []error{err, h.restore(chain[2])} {
		if !errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, ErrDamaged) || h.list()[2].Damage != "" {
			t.Error(err)
		}
	}
}

// FuzzStored replaces a manifest and an index, with checksums that match.
func FuzzStored(f *testing.F) {
	_, sound, chain := threeBackups(f, false)
	m := chain[1]
	manifest, index := m.dir()+"/"+manifestName, m.dir()+"/root.index"
	// IDs are random, and differ between the fuzzer's processes.
	ids := strings.NewReplacer("ID0", chain[0].ID, "ID1", m.ID)
	seed := string(sound.files[manifest])
	seed = strings.NewReplacer(chain[0].ID, "ID0", m.ID, "ID1", m.KeyID, "KEY", m.file("root.index").Sum, "SUM").
		Replace(seed[:len(seed)-len(trailer(nil))])
	f.Add(seed, sound.files[index])
	f.Add(seed, bytes.Repeat([]byte{0xff}, 2*recordSize))
	f.Add(seed, zeroRecord(0, 1).append(record{start: 1, length: 1, offset: 1 << 40}.append(nil)))
	f.Add(strings.Replace(seed, inventoryName, "../../x", 1), []byte{})
	f.Add(strings.Replace(seed, `"head_bytes"`, `"piece_bytes": 1, "head_bytes"`, 1), []byte{1})
	f.Fuzz(func(t *testing.T, text string, records []byte) {
		dest := sound.clone()
		dest.before = func(_, name string) error {
			if name != "" && (path.Clean(name) != name || !strings.HasPrefix(name, "db")) {
				t.Errorf("%q is outside", name)
			}
			return nil
		}
		body := []byte(strings.NewReplacer("KEY", m.KeyID, "SUM", hexSum(records)).Replace(ids.Replace(text)))
		dest.files[manifest], dest.files[index] = append(body, trailer(body)...), records
		if s, err := Open(t.Context(), dest, "db", m.ID, nil); err == nil {
			for n := 0; err == nil && n < 100; n++ {
				_, err = s.Next(t.Context())
			}
			s.Close()
		}
		if s, _, err := Salvage(t.Context(), dest, "db", m.ID, nil); err == nil {
			for n := 0; err == nil && n < 100; n++ {
				_, err = s.Next(t.Context())
			}
			s.Close()
		}
		_, _ = Verify(t.Context(), dest, "", "", nil)
		_, _ = Prune(t.Context(), dest, "db", "", Retention{Last: 1})
		if _, err := List(t.Context(), dest, ""); err != nil {
			t.Error(err)
		}
	})
}
