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
	delta          bool   // it is based on another disk
	parent         string // that disk's path; "" if it isn't told
	cid, parentCID string // change whenever the disk, or its parent, is written to
	sectorSize     int64  // as the guest saw it; 0: it isn't told
	encrypted      bool
	extents        []line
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
		case key == "cid":
			t.cid = cid(value)
		case key == "parentcid":
			t.parentCID = cid(value)
		case key == "parentfilenamehint":
			t.parent = value
		case key == "ddb.logicalsectorsize":
			t.sectorSize, _ = strconv.ParseInt(value, 10, 32)
		case strings.HasPrefix(key, "encryption."), key == "ddb.iofilters" && strings.Contains(value, "crypt"):
			t.encrypted = true
		}
	}
	t.delta = t.parent != "" || t.parentCID != "ffffffff" && strings.Trim(t.parentCID, "0") != ""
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

// finish returns the disk that a description is of, or the error of opening it. A snapshot's disk
// is returned within a DeltaError.
func (t text) finish(d *pieces.Disk, err error) (*pieces.Disk, error) {
	if d != nil {
		d.ID, d.SectorSize = t.cid, t.sectorSize
	}
	if !t.delta {
		return d, err
	}
	if t.parent == "" {
		return nil, errSnapshot
	}
	delta := &pieces.DeltaError{Parent: t.parent, ParentIDs: t.parentCID, Changes: d}
	delta.Text = fmt.Sprintf("it is a snapshot, which holds only what differs from the disk %.100q", t.parent)
	if err != nil {
		delta.Text += ": " + err.Error()
	}
	return nil, delta
}

// cid spells a content ID in one way.
func cid(value string) string {
	if n, err := strconv.ParseUint(value, 16, 32); err == nil {
		return fmt.Sprintf("%08x", n)
	}
	return value
}

// readable refuses a disk that guests can't use.
func (t text) readable() error {
	if t.encrypted {
		return errors.New("it is encrypted: remove the encryption in VMware, and import it then")
	}
	return nil
}

// ownText reads the description at the beginning of a sparse file, which names that file alone.
func ownText(b []byte) (text, error) {
	t, err := parse(b)
	if err != nil {
		return t, err
	}
	return t, t.readable()
}

// usable refuses what readable does, and files that can't be read, or that don't lie beside the description.
func (t text) usable() error {
	if err := t.readable(); err != nil {
		return err
	}
	for _, l := range t.extents {
		if strings.HasPrefix(l.name, "vsan://") {
			return pieces.RefusedError{Cause: errors.New("its content is an object on vSAN, which ESXi doesn't serve as a file: " +
				"move the VM to a VMFS or NFS datastore, or export it as OVF, and import that")}
		}
		switch l.kind {
		case "FLAT", "VMFS", "SPARSE", "ZERO":
		case "VMFSSPARSE", "SESPARSE":
			if !t.delta {
				return errSnapshot
			}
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
