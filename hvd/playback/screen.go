package playback

import (
	"errors"
	"image"
	"image/png"
	"os"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/internal/textmode"
)

// WriteScreen writes what the guest's display shows now into a PNG file, which only its owner can read.
func (p *Player) WriteScreen(path string) error {
	picture := new(textmode.Painter).Paint(p.Machine.Board.Picture())
	switch {
	case !p.Machine.Board.HasScreen():
		return errors.New("the recording's guest has no screen: it booted directly, in a machine before version 5")
	case picture.Width == 0:
		return errors.New("the guest's firmware hasn't set its screen up yet at this position")
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(png.Encode(f, imageOf(picture)), f.Close())
}

func imageOf(p board.Picture) image.Image {
	out := image.NewRGBA(image.Rect(0, 0, p.Width, p.Height))
	for y := range p.Height {
		from, to := p.Pixels[y*p.Stride:], out.Pix[y*out.Stride:]
		for x := 0; x < 4*p.Width; x += 4 {
			to[x], to[x+1], to[x+2], to[x+3] = from[x+2], from[x+1], from[x], 0xff
		}
	}
	return out
}
