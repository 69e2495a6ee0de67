package formats

import (
	"errors"
	"fmt"
	"io"
	"net/url"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// oneDisk is the way out for an archive whose description is of no use.
const oneDisk = "a disk in it can be imported alone, as ARCHIVE/DISK; tar tf ARCHIVE lists its files"

// diskBeside is the same for a description that is in no archive.
const diskBeside = "if the export has disks, each can be imported alone, by its own file"

var errParentAsDisk = errors.New("this file is the parent of another disk's snapshot: " +
	"put the disk that is meant into the folder under a name of its own, and correct the VM's description")

// barsDisks says that a description's error holds for its disks when they are imported alone, too.
func barsDisks(err error) bool {
	return errors.As(err, new(*pieces.DeltaError))
}

// barsItsDisks reads a description that comes too late, and returns only such an error.
func barsItsDisks(description io.Reader) error {
	var m Machine
	if err := m.describe(description); barsDisks(err) {
		return err
	}
	if slices.ContainsFunc(m.Disks, func(d ovf.Disk) bool { return d.SectorSize > 512 }) {
		return errors.New("the archive tells only after its disks that they have sectors of 4096 bytes: import it as an uncompressed file")
	}
	return nil
}

// isAttributes recognizes the file in which macOS keeps the attributes of another one.
func isAttributes(name string) bool { return strings.HasPrefix(path.Base(name), "._") }

func hasType(name, ext string) bool {
	return strings.EqualFold(path.Ext(name), ext) && !isAttributes(name)
}

func isDescription(name string) bool { return hasType(name, ".ovf") }

func isAnyDescription(name string) bool { return isDescription(name) || hasType(name, ".vmx") }

// descriptionIn finds an archive's OVF, or else its .vmx.
func descriptionIn(files []ova.File) (ova.File, bool) {
	for _, ext := range []string{".ovf", ".vmx"} {
		if i := slices.IndexFunc(files, func(f ova.File) bool { return hasType(f.Name, ext) }); i >= 0 {
			return files[i], true
		}
	}
	return ova.File{}, false
}

// otherVMs names the descriptions of an archive beside the one that is read.
func otherVMs(files []ova.File, read string) (list []string) {
	for _, f := range files {
		if f.Name != read && isAnyDescription(f.Name) && len(list) < maxOtherVMs {
			list = append(list, otherVM(f.Name))
		}
	}
	return list
}

const maxOtherVMs = 64

func otherVM(description string) string {
	return fmt.Sprintf("the VM of %.80q in the same archive: unpack that, and import this file", description)
}

// describes says whether a file is the description of a VM, by its first bytes.
func describes(head []byte) bool { return ovf.Is(head) || ovf.IsVMX(head) }

// unescaped is a file's name without the escapes of a URL, which only some exporters write into a description.
func unescaped(name string) string {
	if plain, err := url.PathUnescape(name); err == nil {
		return plain
	}
	return name
}

// names says whether a name in the description is that of a file of the archive.
func (m *Machine) names(name, inArchive string) bool {
	inArchive = path.Clean(inArchive)
	return inArchive == path.Join(m.dir, name) || inArchive == path.Join(m.dir, unescaped(name))
}

// notBeside refuses a description whose disk isn't found.
func notBeside(name string) error {
	text := "this file isn't beside the VM's description: put it there"
	if strings.ContainsFunc(name, func(r rune) bool { return r > unicode.MaxASCII }) {
		text += "; if it is, the two encode its name differently: give it a name in ASCII, in the description too"
	}
	return errors.New(text)
}

// notAsExported refuses a file that is shorter than its description says. No new copy helps
// somebody who has converted or compacted the disk since.
func notAsExported(has, wants int64) error {
	return fmt.Errorf("%w; if you replaced the file on purpose, correct its ovf:size there (unpack an OVA first, by tar xf)",
		tooShort(has, "the VM's description says", wants))
}

func tooShort(has int64, why string, wants int64) error {
	return pieces.Damaged("it ends after %d bytes, and %s %d", has, why, wants)
}

// atLeast is a stream that is damaged if it ends before some byte.
type atLeast struct {
	in       io.Reader
	n, wants int64
	why      string
}

// Read implements io.Reader.
func (a *atLeast) Read(p []byte) (int, error) {
	n, err := a.in.Read(p)
	if a.n += int64(n); errors.Is(err, io.EOF) && a.n < a.wants {
		err = tooShort(a.n, a.why, a.wants)
	}
	return n, err
}
