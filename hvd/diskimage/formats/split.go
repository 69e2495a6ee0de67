package formats

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// splitName matches the pieces of a file as split(1), 7-Zip and forensic tools name them. Letters
// end before "gz" and "xz".
var splitName = regexp.MustCompile(`^(.*\.)(?:(\d{2,9})|[a-f][a-z])$`)

var errSplit = errors.New("it is one piece of a split file: join all pieces in order " +
	"(cat PIECES > FILE), and import that; if it is a whole disk, rename it")

// isSplit reports whether a file belongs to a series whose second file has no header, and so
// continues the first. Nothing in a raw piece tells that there is more.
func (f *folder) isSplit(name string) bool {
	m := splitName.FindStringSubmatch(name)
	if m == nil {
		return false
	}
	stem, last := m[1]+"a", "ab"
	if digits := len(m[2]); digits > 0 {
		if stem, last = m[1]+strings.Repeat("0", digits-1), "01"; !slices.Contains(f.names, stem+"0") {
			last = "12"
		}
	}
	if first := stem + last[:1]; name != first && !slices.Contains(f.names, first) {
		return false
	}
	var keeper Image
	defer keeper.Close()
	second, err := f.open(stem+last[1:], &keeper)
	if err != nil {
		return false
	}
	s, err := diskimage.Read(second, second.Size())
	head, headErr := pieces.Head(second, diskimage.HeaderSpan)
	return errors.Join(err, headErr) == nil && !diskimage.HasHeader(head) && !isWrapped(s) && !isPacked(second)
}
