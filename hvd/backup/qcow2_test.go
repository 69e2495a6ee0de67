package backup

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/backuptest"
)

func shell(t *testing.T, dir, line string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", line)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return string(out)
}

type splitting struct{ Destination }

func (splitting) MaxFile() int64 { return 500_000 }

// TestWithoutDuet reads a chain with qemu-img, age and xxh128sum, as the manual says.
func TestWithoutDuet(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		dir := t.TempDir()
		h := newHistory(t, Folder(dir), backuptest.New(1, 1<<30+4096, 3*cluster), encrypted)
		if encrypted {
			h.dest = splitting{h.dest}
		}
		h.vm.Early = 0.5
		h.vm.Write(0, l2Entries-2, 4)
		h.vm.Write(0, 1<<30/cluster, 1)
		h.vm.Scribble(6)
		chain := []*Manifest{h.backUp()}
		h.vm.Discard(0, l2Entries-1, 2)
		h.vm.Scribble(6)
		chain = append(chain, h.backUp())
		h.vm.Disks[0].Size += 600 << 20
		h.vm.Write(0, 3*l2Entries+5, 1)
		h.vm.Discard(0, l2Entries-2, 1)
		h.vm.Forgot = true
		chain = append(chain, h.backUp())
		if err := os.WriteFile(filepath.Join(dir, "key.txt"), []byte(h.keyFile), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, m := range chain {
			readByHand(t, filepath.Join(dir, m.dir()), m, h.moments[m.Time.Unix()])
		}
	}
}

func readByHand(t *testing.T, dir string, m *Manifest, want *backuptest.VM) {
	f := m.file(m.imageName(0))
	sums := strings.Fields(shell(t, dir, fmt.Sprintf(`head -n -2 manifest.json | xxh128sum
		cat %[1]s* | head -c %[2]d | xxh128sum; cat %[1]s* | tail -c +$((%[2]d + 1)) | xxh128sum`, f.Name, f.HeadBytes)))
	text := string(must(os.ReadFile(filepath.Join(dir, manifestName))))
	if !strings.HasSuffix(text, sums[0]+"\"\n}\n") || sums[2] != f.HeadSum || sums[4] != f.Sum {
		t.Errorf("xxh128sum says %v of\n%s", sums, text)
	}
	definition := "cat definition.json"
	if m.Encrypted {
		definition = "age -d -i ../../key.txt definition.json.age"
	}
	if got := shell(t, dir, definition); got != string(want.Definition) {
		t.Errorf("the definition is %q", got)
	}
	for i, d := range m.Disks {
		raw := must(os.Create(filepath.Join(dir, "want.raw")))
		if err := raw.Truncate(int64(d.Size)); err != nil || want.WriteRaw(raw, i) != nil || raw.Close() != nil {
			t.Fatal("the raw disk can't be written", err)
		}
		if m.Encrypted {
			shell(t, dir, fmt.Sprintf("cat %[1]s.qcow2.age* | age -d -i ../../key.txt > %[1]s.qcow2", d.Name))
		}
		out := shell(t, dir, fmt.Sprintf("qemu-img check %[1]s.qcow2; qemu-img compare -F raw %[1]s.qcow2 want.raw", d.Name))
		if strings.Contains(out, "mismatch") {
			t.Error(out)
		}
	}
}

// TestManyReferenceCounts has files end around the place where a second block of reference counts
// is needed, which is after 32 GiB. Their data are holes.
func TestManyReferenceCounts(t *testing.T) {
	for _, total := range []uint32{refsPerBlock - 3, refsPerBlock - 2} { // before L1 and the counts
		dir := t.TempDir()
		file := must(os.Create(filepath.Join(dir, "disk.qcow2")))
		q := newImage(4<<40, "", func(data []byte, n uint32, _ bool) {
			if data != nil {
				must(file.WriteAt(data, int64(n)*cluster))
			}
		})
		for n := uint32(0); q.last+2 < total; n++ {
			q.link(record{start: n, host: q.add(nil)})
		}
		must(file.WriteAt(q.finish(), 0))
		file.Close()
		if want := map[uint32]uint32{refsPerBlock - 3: refsPerBlock, refsPerBlock - 2: refsPerBlock + 2}[total]; q.last+1 != want {
			t.Errorf("the file has %d clusters, not %d", q.last+1, want)
		}
		shell(t, dir, "qemu-img check disk.qcow2")
	}
}
