package matrix

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Select returns the cell whose name is pattern, or else those whose names match it as a regular
// expression. If there is none, the error lists the names.
func Select(cells []Cell, pattern string) ([]Cell, error) {
	var names []string
	for _, c := range cells {
		names = append(names, c.Name())
	}
	if i := slices.Index(names, pattern); i >= 0 { // it may have a +
		return cells[i : i+1], nil
	}
	want, err := regexp.Compile(pattern)
	if err != nil {
		return nil, err
	}
	found := slices.DeleteFunc(slices.Clone(cells), func(c Cell) bool { return !want.MatchString(c.Name()) })
	if len(found) == 0 {
		return nil, fmt.Errorf("no cell's name matches %s; there are:\n%s", pattern, strings.Join(names, "\n"))
	}
	return found, nil
}
