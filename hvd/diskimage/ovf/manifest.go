package ovf

import (
	"crypto"
	_ "crypto/md5" // these register themselves for Sum.Hash
	_ "crypto/sha1"
	_ "crypto/sha256"
	_ "crypto/sha512"
	"encoding/hex"
	"fmt"
	"regexp"
	"strings"
)

// MaxManifest is the size of the largest manifest, in bytes: some thousand files.
const MaxManifest = 1 << 20

// Sum is one line of an export's manifest (*.mf).
type Sum struct {
	File  string
	Hash  crypto.Hash
	Value []byte
}

var (
	// The standard's form, with the spellings of OpenSSL 3 and BSD; and that of sha256sum.
	taggedSum = regexp.MustCompile(`(?i)^(?:md5|sha[-_]?1|sha2?[-_]?(?:224|256|384|512))\s*\((.+)\)\s*=\s*([0-9a-f]+)(?:\s+\d+)?$`)
	plainSum  = regexp.MustCompile(`(?i)^([0-9a-f]+)\s+\*?(.+)$`)

	hashBySize = map[int]crypto.Hash{
		16: crypto.MD5, 20: crypto.SHA1, 28: crypto.SHA224, 32: crypto.SHA256, 48: crypto.SHA384, 64: crypto.SHA512,
	}
)

// ParseManifest reads a manifest. A line that it doesn't understand is an error, since a file
// would otherwise go unchecked.
func ParseManifest(b []byte) (sums []Sum, _ error) {
	if len(b) > MaxManifest {
		return nil, fmt.Errorf("it is larger than %d MiB", MaxManifest>>20)
	}
	lineEnd := func(r rune) bool { return r == '\n' || r == '\r' || r == 0 }
	for line := range strings.FieldsFuncSeq(string(toUTF8(b)), lineEnd) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		var file, digits string
		if m := taggedSum.FindStringSubmatch(line); m != nil {
			file, digits = m[1], m[2]
		} else if m := plainSum.FindStringSubmatch(line); m != nil {
			file, digits = m[2], m[1]
		}
		value, err := hex.DecodeString(digits)
		if err != nil || hashBySize[len(value)] == 0 {
			return nil, fmt.Errorf("expected SHA256(FILE)= CHECKSUM, and found the line %.100q", line)
		}
		sums = append(sums, Sum{strings.Trim(file, ` "`), hashBySize[len(value)], value})
	}
	return sums, nil
}
