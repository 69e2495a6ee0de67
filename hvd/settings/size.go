package settings

import (
	"fmt"
	"math"
	"math/bits"
	"regexp"
	"strconv"
	"strings"
)

// units are the bytes that a number without a unit counts, by the tag of its field.
var units = map[string]uint64{"bytes": 1, "mib": 1 << 20}

// sizeForm matches a whole number, or any number with a unit, in lower case.
var sizeForm = regexp.MustCompile(`^(?:(\d+)|(\d*\.\d{1,20}|\d+)\s*([kmgt])i?b?)$`)

// Size reads a size in bytes: a number, with K, M, G or T behind it for KiB to TiB. "20G", "20 GiB"
// and "20GB" are the same, as in VMware and Windows. A fraction such as "1.3G" is rounded up to
// 4 KiB, so that a disk can have it.
func Size(s string) (bytes uint64, err error) { return size(s, 1) }

// size is Size in a unit of so many bytes, which is also that of a number without one.
func size(s string, unit uint64) (uint64, error) {
	s = strings.TrimSpace(s)
	m := sizeForm.FindStringSubmatch(strings.ToLower(s))
	if m == nil {
		return 0, notSize(s)
	}
	whole, decimals, _ := strings.Cut(m[1]+m[2], ".")
	number, err := strconv.ParseUint("0"+whole, 10, 64)
	if err == nil && m[3] == "" {
		return number, nil
	}
	factor, step := uint64(1)<<(10*(strings.Index("kmgt", m[3])+1)), max(unit, 4096)
	fraction, _ := strconv.ParseFloat("0."+decimals, 64) // only digits
	high, n := bits.Mul64(number, factor)
	n, carry := bits.Add64(n, uint64(math.Ceil(fraction*float64(factor))), 0)
	if fraction > 0 && carry == 0 {
		n, carry = bits.Add64(n, (step-n%step)%step, 0)
	}
	switch {
	case err != nil || high != 0 || carry != 0:
		return 0, fmt.Errorf("%s is too large", short(s))
	case n%unit != 0:
		return 0, fmt.Errorf("%s is no whole number of MiB", short(s))
	}
	return n / unit, nil
}

func notSize(s string) error {
	return fmt.Errorf("%q is no size: write a whole number, or one with K, M, G or T behind it, such as 20G", short(s))
}

// SizeText writes a number of bytes as Size reads it.
func SizeText(n uint64) string {
	for _, u := range []struct {
		name  string
		shift int
	}{{"T", 40}, {"G", 30}, {"M", 20}, {"K", 10}} {
		if n>>u.shift > 0 && n&(1<<u.shift-1) == 0 {
			return fmt.Sprintf("%d%s", n>>u.shift, u.name)
		}
	}
	return strconv.FormatUint(n, 10)
}
