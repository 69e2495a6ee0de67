package backup

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/backuptest"
)

func shell(t testing.TB, dir, line string) string {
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

// sequential writes files only from front to back.
type sequential struct{ Destination }

func (s sequential) Create(ctx context.Context, name string, head int) (File, error) {
	if head > 0 {
		return nil, ErrSequential
	}
	return s.Destination.Create(ctx, name, 0)
}

// TestWithoutDuet reads a chain with qemu-img, age and xxh128sum, as the manual says. Its first
// backup has layers, and uses those of an interrupted one.
func TestWithoutDuet(t *testing.T) {
	for _, kind := range []string{"plain", "encrypted and split", "sequential"} {
		dir := t.TempDir()
		h := newHistory(t, Folder(dir), backuptest.New(1, 1<<30+4096, 3*cluster), kind == "encrypted and split")
		if kind == "sequential" {
			h.dest = sequential{splitting{h.dest}}
		} else if kind != "plain" {
			h.dest = splitting{h.dest}
		}
		h.vm.Write(0, 0, 40)
		if h.interrupt(t.Context(), h.dest, 32, moved) == nil {
			t.Fatal("it wasn't interrupted")
		}
		h.vm.Early = 0.5
		h.vm.Write(0, 3, 1)
		h.vm.Write(0, 100, 20)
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
		if kind == "plain" && (chain[0].ResumedBytes() == 0 || len(chain[0].layers(0)) < 3) {
			t.Errorf("the first backup has %+v", chain[0].Files)
		}
		shell(t, filepath.Join(dir, "db"), recipe(t)+checkAll)
		for _, m := range chain {
			readByHand(t, dir, m, h.moments[m.Time.Unix()])
		}
	}
}

const checkAll = "for f in ../plain/*/*.qcow2; do qemu-img check $f; done"

// recipe returns the manual's loop over a VM's folder.
func recipe(t *testing.T) string {
	_, text, _ := strings.Cut(string(must(os.ReadFile("../../appliance/manual/vm-backups.md"))), "### Without Duet")
	loop := regexp.MustCompile(`(?s)    for .*?    done\n`).FindString(text)
	if loop == "" {
		t.Fatal("the manual has no loop")
	}
	return strings.ReplaceAll(loop, "~/backup.key", "../key.txt")
}

// readByHand follows the recipe.
func readByHand(t *testing.T, root string, m *Manifest, want *backuptest.VM) {
	f, dir := m.file(m.imageName(0)), filepath.Join(root, m.dir())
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
		raw := must(os.Create(filepath.Join(root, "want.raw")))
		if err := raw.Truncate(int64(d.Size)); err != nil || want.WriteRaw(raw, i) != nil || raw.Close() != nil {
			t.Fatal("the raw disk can't be written", err)
		}
		if out := shell(t, root, fmt.Sprintf("qemu-img compare -F raw plain/%s/%s.qcow2 want.raw", m.ID, d.Name)); strings.Contains(out, "mismatch") {
			t.Error(out)
		}
	}
}

// TestManyReferenceCounts has files end around the place where a second block of reference counts
// is needed, which is after 2 GiB. Their data are holes.
func TestManyReferenceCounts(t *testing.T) {
	for total, want := range map[uint32]uint32{refsPerBlock - 3: refsPerBlock, refsPerBlock - 2: refsPerBlock + 2} { // before L1 and the counts
		dir := t.TempDir()
		file := must(os.Create(filepath.Join(dir, "disk.qcow2")))
		q := newImage(4<<40, func(data []byte, n uint32, _ bool) {
			if !bytes.Equal(data, zeroCluster[:]) {
				must(file.WriteAt(data, int64(n)*cluster))
			}
		})
		for n := uint32(0); q.next+uint32(len(q.tables)) < total; n++ {
			q.link(record{start: n, length: cluster, offset: q.add(zeroCluster[:])})
		}
		must(file.WriteAt(q.finish(""), 0))
		if file.Close(); q.next != want {
			t.Errorf("the file has %d clusters, not %d", q.next, want)
		}
		shell(t, dir, "qemu-img check disk.qcow2")
	}
}
