package backup

import (
	"errors"
	"io"
	"io/fs"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/internal/backuptest"
)

// A full disk still takes an empty file.
func TestDamageIsMarkedOnAFullDestination(t *testing.T) {
	nas := newMemory()
	h := newHistory(t, nas, backuptest.New(1, 8*cluster), false)
	h.vm.Write(0, 0, 8)
	m := h.backUp()
	nas.flip(m.dir()+"/root.qcow2", 8*(cluster+100))
	full := &memory{disk: nas.disk, before: func(op, name string) error {
		return map[bool]error{true: ErrFull}[op == "put" && strings.Contains(name, damagedName)]
	}}
	if _, err := Verify(t.Context(), full, "db", "", nil); !errors.Is(err, ErrDamaged) {
		t.Fatal(err)
	}
	if b := h.list()[0].API(); !b.Damaged || !b.Verified.IsZero() {
		t.Errorf("the damaged backup is listed as verified on %s", b.Verified.Format(time.DateOnly))
	}
	if next := h.backUp(); h.restore(next) != nil {
		t.Errorf("the next backup builds on it: %v", h.restore(next))
	}
}

func TestUnmarkedDamageIsReported(t *testing.T) {
	h, dest, chain := threeBackups(t, false)
	must(Verify(t.Context(), dest, "", "", nil))
	dest.flip(chain[0].dir()+"/root.qcow2", 8*(cluster+100))
	dest.before = func(op, _ string) error { return map[bool]error{true: ErrFull}[op == "put"] }
	if _, err := Verify(t.Context(), dest, "", "", nil); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "can't be marked") {
		t.Error(err)
	}
	for _, b := range h.list() {
		if !b.API().Verified.IsZero() {
			t.Errorf("%s is listed as verified", b.ID)
		}
	}
}

// Only a file that the server has lost becomes zeros. One that it withholds may come back.
func TestRefusalNeverBecomesZeros(t *testing.T) {
	for refusal, skipped := range map[error]bool{syscall.EIO: true, ErrUnreadable: true, fs.ErrPermission: false, ErrArchived: false} {
		for _, file := range []string{"root.qcow2", "root.index"} {
			_, dest, chain := threeBackups(t, false)
			dest.before = func(op, name string) error {
				return map[bool]error{true: refusal}[op == "read" && name == chain[0].dir()+"/"+file]
			}
			from, _, err := Salvage(t.Context(), dest, "db", "", nil)
			for err == nil {
				_, err = from.Next(t.Context())
			}
			from.Close()
			if (err == io.EOF) != skipped {
				t.Errorf("%v for %s: the restore ends with %v", refusal, file, err)
			}
		}
	}
}

func TestSingleRefusalIsNoDamage(t *testing.T) {
	_, dest, chain := threeBackups(t, false)
	refusals := 1
	dest.before = func(op, name string) error {
		if op != "read" || name != chain[0].dir()+"/root.index" {
			return nil
		}
		refusals--
		return map[bool]error{true: fs.ErrPermission}[refusals == 0]
	}
	if _, err := Verify(t.Context(), dest, "", "", nil); err != nil || refusals > 0 {
		t.Error(err)
	}
}
