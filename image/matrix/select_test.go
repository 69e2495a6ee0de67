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
	if got, err := Select(cells, "^protected:host-killed-[a-z]+$"); err != nil || len(got) < 2 || len(got) > 3 {
		t.Errorf("a pattern: %d cells, %v", len(got), err)
	}
	if _, err := Select(cells, "list"); err == nil || !strings.Contains(err.Error(), cells[0].Name()) {
		t.Errorf("a pattern that matches nothing: %v", err)
	}
}
