package settings

import (
	"encoding/binary"
	"math/bits"
	"net/netip"
	"regexp"
	"strconv"
)

var netmask = regexp.MustCompile(`(\d+(?:\.\d+){3})(?: */ *| +)(255(?:\.\d+){3})`)

// WithPrefixLengths rewrites each 192.0.2.10/255.255.255.0 in a text as 192.0.2.10/24.
func WithPrefixLengths(text string) string {
	return netmask.ReplaceAllStringFunc(text, func(found string) string {
		m := netmask.FindStringSubmatch(found)
		a, err := netip.ParseAddr(m[2])
		if err != nil {
			return found
		}
		mask := binary.BigEndian.Uint32(a.AsSlice())
		if ones := bits.OnesCount32(mask); mask<<ones == 0 {
			return m[1] + "/" + strconv.Itoa(ones)
		}
		return found
	})
}
