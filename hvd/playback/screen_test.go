package playback

import (
	"errors"
	"image/color"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/chipset"
)

func TestImageOf(t *testing.T) {
	got := imageOf(board.Picture{Picture: chipset.Picture{Width: 1, Height: 2, Stride: 8}, Pixels: []byte{1, 2, 3, 0, 9, 9, 9, 9, 4, 5, 6, 0, 9, 9, 9, 9}})
	if got.Bounds().Dx() != 1 || got.At(0, 0) != (color.RGBA{3, 2, 1, 255}) || got.At(0, 1) != (color.RGBA{6, 5, 4, 255}) {
		t.Errorf("%+v", got)
	}
}

func TestScreenFlag(t *testing.T) {
	for line, want := range map[string]wanted{
		"--screen 7 f":             {file: "f", to: 7, picture: "screen-7.png"},
		"f --screen 7 --png x.png": {file: "f", to: 7, picture: "x.png"},
		"f --png x.png":            {file: "f", to: toEnd, picture: "x.png"},
	} {
		if got, err := parseReplay(strings.Fields(line)); got != want || err != nil {
			t.Errorf("%s: %+v, %v", line, got, err)
		}
	}
	for _, line := range []string{"f --screen 7 --to 8", "f --screen 7 --gdb :1", "--screen f"} {
		if _, err := parseReplay(strings.Fields(line)); !errors.Is(err, ErrUsage) {
			t.Errorf("%s: %v", line, err)
		}
	}
}
