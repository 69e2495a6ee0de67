package backup

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/zeebo/xxh3"
)

const (
	format = 2
	// maxChain is how many backups a restore reads at most.
	maxChain = 64

	manifestName = "manifest.json"
	progressName = "in-progress"
	finishedName = "finished"
	checkedName  = "checked" // and the date
	damagedName  = "damaged"
	failedName   = "failed" // and the date
	numberName   = "number" // and a label
	expiredName  = "expired"
	linkName     = "link"
	// inventoryName isn't that of format 1, whose releases would remove layers that are still used.
	inventoryName  = "inventory.txt"
	inventoryName1 = "files.txt"
	imageSuffix    = ".qcow2"
	indexSuffix    = ".index"
	definitionName = "definition.json"
	variablesName  = "variables.fd"
	keyName        = "index.key"
	ageSuffix      = ".age"

	maxManifest = 4 << 20
	maxSmall    = 4 << 20 // of the files that are read whole
	maxHead     = 128 << 10
	maxPieces   = 10000
	idTime      = "20060102-150405"
	checkedTime = "20060102"
)

func checkpointName(n int) string { return fmt.Sprintf("partial.%d.json", n) }

var (
	validVM   = regexp.MustCompile(`^[a-z0-9-]{1,32}$`)
	validID   = regexp.MustCompile(`^\d{8}-\d{6}-[0-9a-f]{10}$`)
	validFile = regexp.MustCompile(`^[a-z0-9-]{1,32}(\.[a-z0-9]{1,16}){0,4}$`)

	errNewer = errors.New("a newer release of Duet has written it")
)

// Manifest describes a complete backup. In manifest.json a last field follows, "xxh128": the
// checksum of all lines before its own.
type Manifest struct {
	Format int `json:"format"`
	// ID is the time in UTC, then 4 digits that stand for the origin and 6 random ones.
	ID     string `json:"id"`
	VM     string `json:"vm"`
	UUID   string `json:"uuid"`
	Origin string `json:"origin,omitempty"` // see Options
	Pair   string `json:"pair,omitempty"`   // see Options
	// Renamed is the VM's name at the time, if that differs from its folder's, which VM is.
	Renamed string `json:"renamed,omitempty"`
	// Sequence orders the backups in a VM's folder, whatever the clocks said.
	Sequence uint32    `json:"sequence"`
	Time     time.Time `json:"time"`
	// Chain has the IDs of the backups that this one builds on, from the full one to its parent.
	Chain []string `json:"chain,omitempty"`
	// Reads has the bytes that a restore takes from each backup of Chain, and last from this one.
	// Releases up to 0.3.0 don't write it, so their backups count as reading from all.
	Reads []int64 `json:"reads,omitempty"`
	// After has the IDs of folders that existed when it began, and that Sequence doesn't order.
	After []string `json:"after,omitempty"`
	// Level is 1, 2 or 3 if it was expected to be the last backup of a day, a week or a month.
	Level int `json:"level,omitempty"`
	// Interim marks a full backup that was made only to end a chain. None of a higher level builds
	// on it, so it can go when it expires.
	Interim bool `json:"interim,omitempty"`

	Consistency string        `json:"consistency"`
	Note        string        `json:"note,omitempty"`
	Mark        string        `json:"mark,omitempty"`
	Since       string        `json:"since,omitempty"` // as of its stream
	Disks       []stream.Disk `json:"disks"`
	// LeftOut names the VM's other disks. Their sizes are in its definition.
	LeftOut []string `json:"left_out,omitempty"`
	// Gaps include those whose zeros a restore takes from an older backup.
	Gaps []stream.Gap `json:"gaps,omitempty"`
	// GapMark takes the place of Mark if there are gaps. Release 0.3.0 wouldn't hand them on, and
	// without a mark it reads the whole disks again.
	GapMark string `json:"gap_mark,omitempty"`
	// ReadBytes is how much of the disks was read: all, or what had changed since the parent.
	ReadBytes int64 `json:"read_bytes"`

	Encrypted bool `json:"encrypted,omitempty"`
	// Salt and the recipients make the key of the index's checksums. KeyID identifies that key.
	Salt  string `json:"salt"`
	KeyID string `json:"key_id"`

	// Files has each layer's index behind its qcow2 file, and a disk's layers from the first to the last.
	Files []StoredFile `json:"files"`
}

// StoredFile is a file of a backup, as it is at the destination. Checksums are those of xxh128sum:
// SHA-256 is slower than a volume on many processors, and adds nothing to an unsigned manifest.
type StoredFile struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"`
	// From is the ID of the interrupted backup in whose folder it is; empty: it is in its own.
	From string `json:"from,omitempty"`
	// HeadApart says that the first piece has only the head.
	HeadApart bool `json:"head_apart,omitempty"`
	// PieceBytes is the size of the pieces, if it has several: NAME, NAME.0001 and so on.
	PieceBytes int64 `json:"piece_bytes,omitempty"`
	// The head of a qcow2 file is written last, so it has a checksum of its own.
	HeadBytes int64  `json:"head_bytes,omitempty"`
	HeadSum   string `json:"head_xxh128,omitempty"`
	Sum       string `json:"xxh128"` // of what follows the head
}

// pieceName is the name of a file's piece n, counted from 0.
func pieceName(name string, n int64) string {
	if n == 0 {
		return name
	}
	return fmt.Sprintf("%s.%04d", name, n)
}

// locate returns the piece that has a byte of the file, the byte's offset in it, and how many bytes
// the piece has from there on.
func (f StoredFile) locate(offset int64) (name string, at, left int64) {
	first, size := int64(0), f.Bytes
	if f.HeadApart {
		if offset < f.HeadBytes {
			return f.Name, offset, f.HeadBytes - offset
		}
		first, offset, size = 1, offset-f.HeadBytes, size-f.HeadBytes
	}
	if f.PieceBytes == 0 {
		return pieceName(f.Name, first), offset, size - offset
	}
	at = offset % f.PieceBytes
	return pieceName(f.Name, first+offset/f.PieceBytes), at, min(f.PieceBytes-at, size-offset)
}

// pieces yields their names and sizes.
func (f StoredFile) pieces() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for offset := int64(0); ; {
			name, _, size := f.locate(offset)
			if offset += size; !yield(name, size) || offset >= f.Bytes {
				return
			}
		}
	}
}

// Parent is the ID of the backup that m builds on; empty: it is a full one.
func (m *Manifest) Parent() string {
	if len(m.Chain) == 0 {
		return ""
	}
	return m.Chain[len(m.Chain)-1]
}

// API converts it.
func (m *Manifest) API() api.VMBackup {
	b := api.VMBackup{
		ID: m.ID, VM: cmp.Or(m.Renamed, m.VM), UUID: m.UUID, Time: m.Time, Parent: m.Parent(),
		Consistency: m.Consistency, Note: m.Note, Encrypted: m.Encrypted,
	}
	b.DiskBytes, b.LeftOut, b.Gaps = int64(m.diskBytes()), listOrNil(m.LeftOut), listOrNil(m.Gaps)
	for _, f := range m.Files {
		b.StoredBytes += f.Bytes
	}
	return b
}

// ResumedBytes is the size of the files that it has taken over from interrupted backups.
func (m *Manifest) ResumedBytes() (n int64) {
	for _, f := range m.Files {
		if f.From != "" {
			n += f.Bytes
		}
	}
	return n
}

func (m *Manifest) diskBytes() (n uint64) {
	for _, d := range m.Disks {
		n += d.Size
	}
	return n
}

func (m *Manifest) dir() string { return m.VM + "/" + m.ID }

// secret is the name of a file that is encrypted if the backup is.
func (m *Manifest) secret(name string) string {
	if m.Encrypted {
		return name + ageSuffix
	}
	return name
}

func (m *Manifest) imageName(disk int) string { return m.secret(m.Disks[disk].Name + imageSuffix) }
func (m *Manifest) indexName(disk int) string { return m.Disks[disk].Name + indexSuffix }

// file returns the zero value if the backup's own folder has none of that name.
func (m *Manifest) file(name string) StoredFile {
	if i := slices.IndexFunc(m.Files, func(f StoredFile) bool { return f.Name == name && f.From == "" }); i >= 0 {
		return m.Files[i]
	}
	return StoredFile{}
}

type layerFiles struct{ image, index StoredFile }

// layers returns those of a disk, from the first to the last.
func (m *Manifest) layers(disk int) (list []layerFiles) {
	prefix := m.Disks[disk].Name + "."
	for i, f := range m.Files {
		if stem, ok := strings.CutSuffix(f.Name, indexSuffix); ok && i > 0 && strings.HasPrefix(f.Name, prefix) {
			if image := m.Files[i-1]; image.Name == m.secret(stem+imageSuffix) && image.From == f.From {
				list = append(list, layerFiles{image, f})
			}
		}
	}
	return list
}

// hasTop reports whether a disk has its last layer.
func (m *Manifest) hasTop(disk int) bool {
	list := m.layers(disk)
	return len(list) > 0 && list[len(list)-1].image == m.file(m.imageName(disk))
}

// header describes the whole VM, but for its definition and variables.
func (m *Manifest) header() stream.Header {
	return stream.Header{
		VM: m.VM, UUID: m.UUID, Time: m.Time, Disks: m.Disks, LeftOut: m.LeftOut, Gaps: m.Gaps,
		Consistency: m.Consistency, Note: m.Note, Bytes: m.diskBytes(),
	}
}

// extends reports whether disks are those of m, none of them smaller.
func (m *Manifest) extends(disks []stream.Disk) bool {
	return slices.EqualFunc(m.Disks, disks, func(was, is stream.Disk) bool {
		return was.Name == is.Name && was.Size <= is.Size
	})
}

func hexSum(b []byte) string { return hexOf(xxh3.Hash128(b)) }

func hexOf(sum xxh3.Uint128) string { return fmt.Sprintf("%016x%016x", sum.Hi, sum.Lo) }

// originTag is the part of an ID that says whose an unfinished backup is.
func originTag(origin string) string { return hexSum([]byte(origin))[:4] }

func hasOrigin(id, origin string) bool {
	return strings.HasPrefix(id[len(idTime)+1:], originTag(origin))
}

// trailer returns the last two lines of a manifest.
func trailer(body []byte) []byte { return fmt.Appendf(nil, "  \"xxh128\": %q\n}\n", hexSum(body)) }

func (m *Manifest) encode() ([]byte, error) {
	b, err := json.MarshalIndent(m, "", "  ")
	b = append(bytes.TrimSuffix(b, []byte("\n}")), ",\n"...)
	return append(b, trailer(b)...), err
}

// parseManifest reads the manifest in the folder vm/id. The folder names the VM, so that it can be
// renamed.
func parseManifest(b []byte, vm, id string) (*Manifest, error) {
	m, err := parseCheckpoint(b, vm, id)
	for disk := 0; err == nil && disk < len(m.Disks); disk++ {
		if !m.hasTop(disk) {
			return nil, errors.New(manifestName + " is invalid")
		}
	}
	return m, err
}

// parseCheckpoint is parseManifest for one that may lack files.
func parseCheckpoint(b []byte, vm, id string) (*Manifest, error) {
	n := len(b) - len(trailer(nil))
	if n < 0 || !bytes.Equal(b[n:], trailer(b[:n])) {
		return nil, errors.New(mismatch(manifestName))
	}
	m := &Manifest{}
	err := json.Unmarshal(b, m)
	if m.Format > format {
		return nil, errNewer
	}
	m.VM, m.Note = vm, printable(m.Note)
	if err != nil || m.ID != id || !m.valid() {
		return nil, errors.New(manifestName + " is invalid")
	}
	return m, nil
}

func (m *Manifest) valid() bool {
	h := m.header()
	h.Mark = cmp.Or(m.Mark, m.GapMark)
	ok := h.Check() == nil && m.Format > 0 && len(m.Chain) < maxChain && len(m.After) <= maxAfter &&
		(m.Renamed == "" || validVM.MatchString(m.Renamed)) && (m.Reads == nil || len(m.Reads) == len(m.Chain)+1)
	for _, n := range m.Reads {
		ok = ok && n >= 0 && n <= 2*stream.MaxBytes
	}
	for _, id := range slices.Concat(m.Chain, m.After) {
		ok = ok && validID.MatchString(id) && id != m.ID
	}
	for _, f := range m.Files {
		ok = ok && validFile.MatchString(f.Name) && f.Bytes >= 0 && f.Bytes <= 2*stream.MaxBytes &&
			f.HeadBytes >= 0 && f.HeadBytes <= min(f.Bytes, maxHead) &&
			(f.PieceBytes == 0 || f.PieceBytes > f.Bytes/maxPieces) && (f.From == "" || validID.MatchString(f.From))
	}
	return ok
}

func mismatch(file string) string { return file + " doesn't match its checksum" }

// printable makes text from a destination one line of bounded length.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text[:min(len(text), 1024)])
}
