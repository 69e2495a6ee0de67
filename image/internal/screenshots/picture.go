package main

import (
	"bytes"
	"cmp"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// maxBytes bounds a picture: each version of it stays in the repository's history.
const maxBytes = 150_000

// save writes a PNG with 256 colours at most, which takes less than half of the bytes.
func save(path string, picture []byte) error {
	full, err := png.Decode(bytes.NewReader(picture))
	if err != nil {
		return err
	}
	var small bytes.Buffer
	if err := (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&small, quantize(full)); err != nil {
		return err
	}
	if small.Len() > maxBytes {
		return fmt.Errorf("it has %d bytes, and may have %d", small.Len(), maxBytes)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, small.Bytes(), 0o644)
}

// quantize keeps the commonest colours, and merges similar rare ones. image/draw would dither a
// fixed palette, which blurs text and compresses badly.
func quantize(full image.Image) *image.Paletted {
	r := full.Bounds()
	pixels := make([]color.RGBA, 0, r.Dx()*r.Dy())
	count := map[color.RGBA]int{}
	for y := r.Min.Y; y < r.Max.Y; y++ {
		for x := r.Min.X; x < r.Max.X; x++ {
			c := color.RGBAModel.Convert(full.At(x, y)).(color.RGBA)
			pixels = append(pixels, c)
			count[c]++
		}
	}
	colours := slices.SortedFunc(maps.Keys(count), func(a, b color.RGBA) int { return cmp.Compare(count[b], count[a]) })
	const most, areas = 256, 32
	var palette color.Palette
	for apart := 1; palette == nil || len(palette) > most; apart++ {
		palette = nil
		for i, c := range colours {
			// The backgrounds differ little from each other, and must stay exact.
			if i < areas || distance(c, palette.Convert(c).(color.RGBA)) >= apart {
				if palette = append(palette, c); len(palette) > most {
					break
				}
			}
		}
	}
	index := map[color.RGBA]uint8{}
	for _, c := range colours {
		index[c] = uint8(palette.Index(c))
	}
	small := image.NewPaletted(r, palette)
	for i, c := range pixels {
		small.Pix[i] = index[c]
	}
	return small
}

// distance is the largest difference in a channel.
func distance(a, b color.RGBA) int {
	diff := func(x, y uint8) uint8 { return max(x, y) - min(x, y) }
	return int(max(diff(a.R, b.R), diff(a.G, b.G), diff(a.B, b.B)))
}
