package matrix

import (
	"strings"
	"testing"
)

func TestSelect(t *testing.T) {
	cells := Cells()
	for _, c := range cells {
		if got, err := Select(cells, c.Name()); err != nil || len(got) != 1 || got[0].Name() != c.Name() {
			t.Errorf("%s: %d cells, %v", c.Name(), len(got), err)
		}
	}
	got, err := Select(cells, "^protected:host-killed-[a-z]+$")
	var names []string
	for _, c := range got {
		names = append(names, c.Name())
	}
	const want = "protected:host-killed-primary protected:host-killed-secondary protected:host-killed-both"
	if err != nil || strings.Join(names, " ") != want {
		t.Errorf("a pattern: %q, %v; want %s", names, err, want)
	}
	if _, err := Select(cells, "list"); err == nil || !strings.Contains(err.Error(), cells[0].Name()) {
		t.Errorf("a pattern that matches nothing: %v", err)
	}
}
