package vmdk

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// maxText is the size of the longest description that is read, in bytes. A disk of 62 TiB in files of 2 GiB has one of 2 MiB.
const maxText = 8 << 20

// maxFiles is how many files a disk may have.
const maxFiles = 1 << 16

// text is the description of a disk, in a file of its own or at the beginning of a sparse one.
type text struct {
	delta     bool   // it is based on another disk
	parent    string // that disk's path; "" if it isn't told
	native4K  bool
	encrypted bool
	extents   []line
}

// line is the description of one of the files: "RW 4192256 SPARSE "disk-s001.vmdk"".
type line struct {
	sectors int64
	kind    string
	name    string
	offset  int64 // sectors of the file before the content
}

// parse reads a description. Zeros may follow it.
func parse(b []byte) (text, error) {
	b, _, _ = bytes.Cut(b, []byte{0})
	var t text
	base := "ffffffff"
	for row := range strings.Lines(string(b)) {
		row = strings.TrimSpace(row)
		if row == "" || row[0] == '#' {
			continue
		}
		if access := strings.Fields(row)[0]; access == "RW" || access == "RDONLY" || access == "NOACCESS" {
			l, err := parseLine(row)
			if err != nil {
				return t, err
			}
			t.extents = append(t.extents, l)
			continue
		}
		key, value, _ := strings.Cut(row, "=")
		value = strings.Trim(strings.TrimSpace(value), `"`)
		switch key = strings.ToLower(strings.TrimSpace(key)); {
		case key == "parentcid":
			base = strings.ToLower(value)
		case key == "parentfilenamehint":
			t.parent = value
		case key == "ddb.logicalsectorsize":
			t.native4K = value == "4096"
		case strings.HasPrefix(key, "encryption."), key == "ddb.iofilters" && strings.Contains(value, "crypt"):
			t.encrypted = true
		}
	}
	t.delta = t.parent != "" || base != "ffffffff" && strings.Trim(base, "0") != ""
	return t, nil
}

func parseLine(row string) (l line, err error) {
	head, rest, named := strings.Cut(row, `"`)
	words := strings.Fields(head)
	if len(words) != 3 {
		return l, pieces.Damaged("its description has the line %.80q", row)
	}
	l.kind = strings.ToUpper(words[2])
	l.sectors, err = strconv.ParseInt(words[1], 10, 64)
	if named {
		var offset string
		l.name, offset, named = strings.Cut(rest, `"`)
		if f := strings.Fields(offset); err == nil && len(f) > 0 {
			l.offset, err = strconv.ParseInt(f[0], 10, 64)
		}
	}
	const most = pieces.MaxSize / sector
	if err != nil || l.sectors <= 0 || l.sectors > most || l.offset < 0 || l.offset > most || !named && l.kind != "ZERO" {
		return l, pieces.Damaged("its description has the line %.80q", row)
	}
	return l, nil
}

// whole refuses what isn't a disk of its own.
func (t text) whole() error {
	if t.parent != "" {
		text := fmt.Sprintf("it is a snapshot, which holds only what differs from the disk %.100q: remove the VM's snapshots in VMware, which joins them, or make one disk of all, where all files are: qemu-img convert -O raw FILE disk.raw", t.parent)
		return &pieces.DeltaError{Parent: t.parent, Text: text}
	}
	if t.delta { // without the parent's name, qemu-img would convert the changes alone
		return errSnapshot
	}
	if t.native4K {
		return pieces.ErrSectorSize
	}
	if t.encrypted {
		return errors.New("it is encrypted: remove the encryption in VMware, and import it then")
	}
	return nil
}

// checkText reads the description at the beginning of a sparse file, which names that file alone.
func checkText(b []byte) error {
	t, err := parse(b)
	if err != nil {
		return err
	}
	return t.whole()
}

// usable refuses what whole does, and files that can't be read, or that don't lie beside the description.
func (t text) usable() error {
	if err := t.whole(); err != nil {
		return err
	}
	for _, l := range t.extents {
		switch l.kind {
		case "FLAT", "VMFS", "SPARSE", "ZERO":
		case "VMFSSPARSE", "SESPARSE":
			return errSnapshot
		default:
			return fmt.Errorf("its content isn't in a file, but on a device of its old host (%s): copy that one's content, and import it", l.kind)
		}
		if strings.ContainsAny(l.name, `/\`) || l.name == ".." {
			// A disk that somebody gave to the user mustn't fetch any other of the user's files.
			return fmt.Errorf("its content is in the file %.100q, which has to be in the same directory: put it there, and correct its name in FILE", l.name)
		}
	}
	if len(t.extents) == 0 || len(t.extents) > maxFiles {
		return pieces.Damaged("its description lists %d files", len(t.extents))
	}
	return nil
}
