package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
)

// maxPiece is the largest piece of an image that is held in memory to be compared, in bytes.
const maxPiece = 256 << 20

// disksOf returns a VM's disks, or none if there is no such VM.
func disksOf(ctx context.Context, e env, vm string) ([]api.Disk, error) {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	list, err := e.client.Disks(ctx)
	return slices.DeleteFunc(list, func(d api.Disk) bool { return d.VM != vm }), err
}

// sendMissing sends an image, but for what an import that broke off has left on the disk.
func sendMissing(ctx context.Context, e env, vm, disk string, image *counter, sectorBytes int, anyFile bool) (api.Disk, error) {
	list, err := disksOf(ctx, e, vm)
	if err != nil {
		return api.Disk{}, err
	}
	if sectorBytes > 512 && len(list) > 0 && list[0].SectorBytes == 0 {
		return api.Disk{}, fmt.Errorf("the image has sectors of %d bytes, which this host's release can't give a guest: update it first", sectorBytes)
	}
	c := comparison{rest: image}
	if i := slices.IndexFunc(list, func(d api.Disk) bool {
		return d.Name == disk && d.State == "partial" && (sectorBytes == 0 || sectorBytes == cmp.Or(d.SectorBytes, 512))
	}); i >= 0 {
		if c, err = compare(ctx, e, list[i], image); err != nil {
			return api.Disk{}, err
		}
	}
	if c.same == 0 {
		return e.client.ImportWithSectors(ctx, vm, disk, c.rest, image.size, anyFile, sectorBytes)
	}
	image.progress.aside(func() {
		fmt.Fprintf(e.notes, "disk %s of VM %s has the image's first %s already\n", disk, vm, bytesText(min(c.same, image.n)))
	})
	return e.client.ImportRest(ctx, vm, disk, c.same, c.rest)
}

// comparison is how far a disk holds an image.
type comparison struct {
	same  int64     // bytes from the beginning
	rest  io.Reader // of the image, from there on
	whole bool      // no piece differs
}

// compare reads an image for as long as a disk holds the same.
func compare(ctx context.Context, e env, d api.Disk, image *counter) (comparison, error) {
	image.progress.say("what it holds is compared with the image")
	defer image.progress.say("")
	c, size := comparison{rest: image}, int64(d.SizeBytes)
	var piece []byte
	for !c.whole {
		sums, err := e.client.Sums(ctx, d.VM, d.Name, c.same)
		if refused := (*api.Error)(nil); c.same == 0 && errors.As(err, &refused) && refused.Status == http.StatusNotFound {
			return c, nil // a host of an older release can't tell
		}
		if err != nil {
			return c, err
		}
		if len(sums.SHA256) == 0 || sums.PieceBytes < 1 || sums.PieceBytes > maxPiece {
			return c, fmt.Errorf("the host tells %d checksums of %d bytes each, by which nothing can be compared", len(sums.SHA256), sums.PieceBytes)
		}
		for _, sum := range sums.SHA256 {
			want := int(min(sums.PieceBytes, size-c.same))
			piece = slices.Grow(piece[:0], want)[:want]
			n, err := readPiece(image, piece)
			if err != nil {
				return c, err
			}
			if own := sha256.Sum256(piece); hex.EncodeToString(own[:]) != sum {
				c.rest, c.whole = io.MultiReader(bytes.NewReader(piece[:n]), image), n == 0
				return c, nil
			}
			c.same += int64(want)
			if c.whole = n < want || c.same == size; c.whole {
				break
			}
		}
	}
	return c, nil
}

// readPiece fills a piece from an image, and with zeros behind the image's end, as an import does. Unlike io.ReadFull, it tells an image that
// has ended from one that broke off.
func readPiece(image io.Reader, piece []byte) (n int, err error) {
	for n < len(piece) && err == nil {
		var k int
		k, err = image.Read(piece[n:])
		n += k
	}
	clear(piece[n:])
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}
