package volume

import (
	"cmp"
	"slices"
)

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

// without returns the blocks of a list that aren't in another.
func without(list, other []Extent) (rest []Extent) {
	other = merge(other, nil)
	for _, e := range list {
		at := e.FirstLBA
		for _, o := range other {
			if end := min(o.FirstLBA, e.end()); end > at {
				rest = append(rest, Extent{at, end - at})
			}
			at = max(at, o.end())
		}
		if at < e.end() {
			rest = append(rest, Extent{at, e.end() - at})
		}
	}
	return rest
}

// within returns the blocks of a list that are in another, too.
func within(list, other []Extent) []Extent { return without(list, without(list, other)) }

// merge returns the blocks of two lists that don't overlap, in the volume's order.
func merge(a, b []Extent) []Extent {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(x, y Extent) int { return cmp.Compare(x.FirstLBA, y.FirstLBA) })
	return join(nil, all...)
}

// Extends reports whether a disk that lay at was is the same one at now: it may have grown.
func Extends(now, was []Extent) bool { return slices.Equal(cut(now, 0, blocksOf(was)), was) }
