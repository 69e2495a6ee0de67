package formats

import (
	"bytes"
	"crypto"
	"fmt"
	"hash"
	"io"
	"path"
	"regexp"
	"strings"

	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// maxSums bounds the lines of all manifests of one export.
const maxSums = 1 << 16

// manifest has the checksums of an export's files, by their base names in lower case.
type manifest struct {
	sums  map[string][]checksum
	count int
}

// checksum is a line of the manifest that source names.
type checksum struct {
	ovf.Sum
	source string
}

func isManifest(name string) bool { return hasType(name, ".mf") }

// manifestOf is the name that the standard gives to the manifest of a description.
func manifestOf(description string) string {
	return strings.TrimSuffix(description, path.Ext(description)) + ".mf"
}

// slashed cleans a path that may come from Windows, or from a URL.
func slashed(name string) string { return path.Clean(strings.ReplaceAll(unescaped(name), `\`, "/")) }

func baseKey(name string) string { return strings.ToLower(path.Base(slashed(name))) }

var notASCII = regexp.MustCompile(`[^[:ascii:]]+`)

// read adds the lines of a manifest.
func (m *manifest) read(name string, in io.Reader) error {
	b, err := io.ReadAll(io.LimitReader(in, ovf.MaxManifest+1))
	if err != nil {
		return pieces.Damaged("the manifest %s: %v", shown(ova.File{Name: name}), err)
	}
	sums, err := ovf.ParseManifest(b)
	if m.count += len(sums); m.count > maxSums {
		err = fmt.Errorf("there are more than %d checksums", maxSums)
	}
	if err != nil {
		return fmt.Errorf("the manifest %s can't be read: %w; correct it, or remove it to import without checksums", shown(ova.File{Name: name}), err)
	}
	if m.sums == nil {
		m.sums = map[string][]checksum{}
	}
	for _, s := range sums {
		key := baseKey(s.File)
		s.File = path.Join(path.Dir(name), slashed(s.File))
		m.sums[key] = append(m.sums[key], checksum{s, name})
	}
	return nil
}

// of returns a file's checksums. Scripts write the paths of their own computer into manifests, so
// the base name is enough where only one file has it.
func (m *manifest) of(name string) (exact []checksum) {
	alike, oneFile := m.sums[baseKey(name)], true
	if alike == nil { // the parser makes "_" of letters in older encodings
		alike = m.sums[notASCII.ReplaceAllString(baseKey(name), "_")]
	}
	name = slashed(name)
	for _, s := range alike {
		if oneFile = oneFile && s.File == alike[0].File; s.File == name {
			exact = append(exact, s)
		}
	}
	if oneFile {
		return alike
	}
	return exact
}

// digest hashes one file, by several algorithms at once.
type digest struct {
	name   string
	hashes map[crypto.Hash]hash.Hash
}

// digest begins to hash a file by what the manifest has for it, or else by the algorithms given.
func (m *manifest) digest(name string, otherwise ...crypto.Hash) digest {
	d := digest{name, map[crypto.Hash]hash.Hash{}}
	for _, s := range m.of(name) {
		d.hashes[s.Hash], otherwise = s.Hash.New(), nil
	}
	for _, h := range otherwise {
		d.hashes[h] = h.New()
	}
	return d
}

// Write implements io.Writer.
func (d digest) Write(p []byte) (int, error) {
	for _, h := range d.hashes {
		h.Write(p)
	}
	return len(p), nil
}

// compare fails if a file that was hashed to its end isn't the one that was exported.
func (m *manifest) compare(d digest) error {
	name := shown(ova.File{Name: unescaped(d.name)})
	for _, s := range m.of(d.name) {
		h := d.hashes[s.Hash]
		if h == nil {
			return fmt.Errorf("the manifest has %v for %s, and comes behind it: save the archive as an uncompressed file, and import that", s.Hash, name)
		}
		if !bytes.Equal(h.Sum(nil), s.Value) {
			return pieces.Damaged("%s doesn't match its %v in the manifest, %s; if you changed it on purpose, remove its line there",
				name, s.Hash, shown(ova.File{Name: s.source}))
		}
	}
	return nil
}

// verify reads the files that the manifest lists, and compares them.
func (m *manifest) verify(files []ova.File, progress Progress) error {
	const step = 1 << 20
	var listed []ova.File
	var done, total int64
	for _, f := range files {
		if len(m.of(f.Name)) > 0 {
			listed, total = append(listed, f), total+f.Size()
		}
	}
	for _, f := range listed {
		d := m.digest(f.Name)
		for at := int64(0); at < f.Size(); at += step {
			if progress != nil {
				if err := progress(done, total); err != nil {
					return err
				}
			}
			n, err := io.Copy(d, io.NewSectionReader(f, at, min(step, f.Size()-at)))
			if done += n; err != nil {
				return err
			}
		}
		if err := m.compare(d); err != nil {
			return err
		}
	}
	return nil
}
