package vmdk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

const esxiSectors = 4096

// esxiDeltas makes a snapshot's file of each kind, which QEMU reads and can't create.
func esxiDeltas() map[string][]byte {
	le := binary.LittleEndian
	cowd := bytes.Repeat([]byte{0xc0}, 40*sector)
	clear(cowd[:37*sector])
	copy(cowd, "COWD")
	for at, n := range map[int]uint32{
		4: 1, 8: 3, 12: esxiSectors, 16: 1, 20: 4, 24: 1, 28: 40,
		4 * sector: 5, 5*sector + 4*3: 38, 5*sector + 4*4095: 37,
	} {
		le.PutUint32(cowd[at:], n)
	}
	se := append(make([]byte, 72*sector), imagetest.Raw(5, 2*seGrain)...)
	se = append(se, bytes.Repeat([]byte{0x5e}, seGrain)...)
	const table = 8 * sector / 8
	for at, n := range map[int]uint64{
		0: 0xcafebabe, 1: 0x200000001, 2: esxiSectors, 3: 8, 4: 64, 10: 1, 11: 1, 16: 2, 17: 1, 18: 8, 19: 64, 24: 72, 25: 24,
		sector / 8: 0xcafecafe, 2 * sector / 8: 1 << 60,
		table + 1: 3<<60 | 2<<48, table + 2: 1 << 60, table + 3: 2 << 60, table + 511: 3 << 60,
	} {
		le.PutUint64(se[8*at:], n)
	}
	return map[string][]byte{"vmfsSparse": cowd, "seSparse": se}
}

func esxiText(kind string) []byte {
	return fmt.Appendf(nil, "# Disk DescriptorFile\nversion=1\nCID=2\nparentCID=1\ncreateType=%q\nparentFileNameHint=\"base.vmdk\"\nRW %d %s \"delta\"\n",
		kind, esxiSectors, bytes.ToUpper([]byte(kind)))
}

func openDelta(kind string, file, parent []byte) (*pieces.Disk, error) {
	_, err := Open(imagetest.Bytes(esxiText(kind)), func(string) (pieces.File, error) { return imagetest.Bytes(file), nil })
	delta, ok := errors.AsType[*pieces.DeltaError](err)
	if !ok || delta.Changes == nil {
		return nil, err
	}
	size := int64(len(parent))
	base, err := pieces.New(size, func(int64) (pieces.Piece, error) { return pieces.Piece{End: size, In: imagetest.Bytes(parent)}, nil })
	return delta.Changes.Over(base), err
}

func TestESXiSnapshotsReadAsInQEMU(t *testing.T) {
	raw := bytes.Repeat([]byte("old!"), esxiSectors*sector/4)
	for kind, file := range esxiDeltas() {
		dir := imagetest.Make(t, raw, `printf '# Disk DescriptorFile\nversion=1\nCID=1\nparentCID=ffffffff\ncreateType="vmfs"\nRW 4096 VMFS "disk.raw"\n' >base.vmdk`)
		if err := errors.Join(os.WriteFile(filepath.Join(dir, "delta"), file, 0o600), os.WriteFile(filepath.Join(dir, "x.vmdk"), esxiText(kind), 0o600)); err != nil {
			t.Fatal(err)
		}
		imagetest.Run(t, dir, "qemu-img convert -t unsafe x.vmdk want")
		want, err := os.ReadFile(filepath.Join(dir, "want"))
		if err != nil || bytes.Equal(want, raw) {
			t.Fatalf("%s changes nothing (%v)", kind, err)
		}
		d, err := openDelta(kind, file, raw)
		if err != nil {
			t.Fatal(err)
		}
		imagetest.Compare(t, d, want, 1)
	}
	dirty := esxiDeltas()["seSparse"]
	dirty[sector+24] = 1
	d, err := openDelta("seSparse", dirty, raw)
	imagetest.Refused(t, d, err, "in use when it was copied")
}

func FuzzESXi(f *testing.F) {
	files := esxiDeltas()
	f.Add([]byte("\x10\x00\x00\x00\x01\x08"))
	f.Fuzz(func(t *testing.T, patches []byte) {
		for kind, file := range files {
			imagetest.Survive(t, func() (*pieces.Disk, error) { return openDelta(kind, imagetest.Patched(file, patches), file) })
		}
	})
}
