package volume

import "slices"

// A list of extents is a range of data, in the data's order. Neighbours are merged.

func (e Extent) end() uint64 { return e.FirstLBA + e.Blocks }

// blocksOf is the length of a list.
func blocksOf(list []Extent) (n uint64) {
	for _, e := range list {
		n += e.Blocks
	}
	return n
}

// cut returns n blocks of a list from its block from on, or fewer if it ends.
func cut(list []Extent, from, n uint64) (part []Extent) {
	for _, e := range list {
		skip := min(from, e.Blocks)
		take := min(n, e.Blocks-skip)
		if take > 0 {
			part = append(part, Extent{e.FirstLBA + skip, take})
		}
		from, n = from-skip, n-take
	}
	return part
}

// join returns a new list with b behind a.
func join(a []Extent, b ...Extent) []Extent {
	list := slices.Clone(a)
	for _, e := range b {
		if last := len(list) - 1; last >= 0 && list[last].end() == e.FirstLBA {
			list[last].Blocks += e.Blocks
		} else {
			list = append(list, e)
		}
	}
	return list
}

// Extends reports whether a disk that lay at was is the same one at now: it may have grown.
func Extends(now, was []Extent) bool { return slices.Equal(cut(now, 0, blocksOf(was)), was) }
