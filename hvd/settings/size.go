package settings

import (
	"errors"
	"fmt"
	"math/bits"
	"strconv"
	"strings"
)

// units are the bytes that a number without a unit counts, by the tag of its field.
var units = map[string]uint64{"bytes": 1, "mib": 1 << 20}

// Size reads a size in bytes: a number, with K, M, G or T behind it for KiB to TiB, which may be written out: "20G", "20 GiB".
// 20GB is refused, since it is 20,000,000,000 bytes to one and 21,474,836,480 to another.
func Size(s string) (bytes uint64, err error) { return size(s, 1) }

// size is Size in a unit of so many bytes, which is also that of a number without one.
func size(s string, unit uint64) (uint64, error) {
	s = strings.TrimSpace(s)
	digits := s[:len(s)-len(strings.TrimLeft(s, "0123456789"))]
	letters := strings.ToLower(strings.TrimSpace(s[len(digits):]))
	number, err := strconv.ParseUint(digits, 10, 64)
	if errors.Is(err, strconv.ErrRange) {
		return 0, fmt.Errorf("%s is too large", short(s))
	}
	if err != nil {
		return 0, notSize(s)
	}
	if letters == "" {
		return number, nil
	}
	i := strings.IndexByte("kmgt", letters[0])
	if i < 0 {
		return 0, notSize(s)
	}
	factor, decimal := uint64(1)<<(10*(i+1)), uint64(1)
	for range i + 1 {
		decimal *= 1000
	}
	high, n := bits.Mul64(number, factor)
	if high != 0 {
		return 0, fmt.Errorf("%s is too large", short(s))
	}
	switch letters[1:] {
	case "", "i", "ib":
	case "b":
		return 0, fmt.Errorf("%s is %d bytes to some and %d to others: write %s%c for %[3]d", short(s), number*decimal, n, digits, letters[0]&^0x20)
	default:
		return 0, notSize(s)
	}
	if n%unit != 0 {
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
