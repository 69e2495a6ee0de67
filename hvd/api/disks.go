package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/hvd/diskimage"
)

// Volume returns what the volume and its target are like.
func (c *Client) Volume(ctx context.Context) (r Report, err error) {
	return r, c.call(ctx, http.MethodGet, "/v1/volume", nil, &r)
}

// Disks returns all disks.
func (c *Client) Disks(ctx context.Context) (list []Disk, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/disks", nil, &list)
}

func diskPath(vm, disk string) string { return vmPath(vm) + "/disks/" + url.PathEscape(disk) }

// AddDisk adds a disk of n bytes to a VM that is stopped. It may be zeroed still when this returns.
func (c *Client) AddDisk(ctx context.Context, vm, disk string, n uint64) (Disk, error) {
	return post[Disk](ctx, c, diskPath(vm, disk), DiskSize{n})
}

// GrowDisk makes a disk of a running or stopped VM larger: n bytes in all. It may be under way
// still when this returns.
func (c *Client) GrowDisk(ctx context.Context, vm, disk string, n uint64) (Disk, error) {
	return post[Disk](ctx, c, diskPath(vm, disk)+"/grow", DiskSize{n})
}

// CopyDisk copies a disk onto another one; both VMs are stopped. It may be under way still when this returns.
func (c *Client) CopyDisk(ctx context.Context, vm, disk string, to DiskName) (Disk, error) {
	return post[Disk](ctx, c, diskPath(vm, disk)+"/copy", to)
}

// DeleteDisk removes a disk of a VM that is stopped.
func (c *Client) DeleteDisk(ctx context.Context, vm, disk string) error {
	return c.call(ctx, http.MethodDelete, diskPath(vm, disk), nil, nil)
}

// CheckImage asks whether a disk would take an image, before that is sent.
func (c *Client) CheckImage(ctx context.Context, vm, disk string, s diskimage.Sample) (found ImageCheck, err error) {
	path := diskPath(vm, disk) + "/check?size=" + strconv.FormatInt(s.Size, 10)
	return found, c.call(ctx, http.MethodPost, path, s.Bytes(), &found)
}

// ImportDisk is Import of an image, without what the host says of it.
func (c *Client) ImportDisk(ctx context.Context, vm, disk string, image io.Reader, size int64) error {
	_, err := c.Import(ctx, vm, disk, image, size, false)
	return err
}

// Import makes a raw image, up to the end of the stream, the content of a disk of a VM that is stopped. size is the
// image's in bytes, so that one which is too large costs the disk nothing; -1 if it isn't known. With asIs the host takes any file, also
// one that is no disk.
func (c *Client) Import(ctx context.Context, vm, disk string, image io.Reader, size int64, asIs bool) (d Disk, err error) {
	return c.ImportWithSectors(ctx, vm, disk, image, size, asIs, 0)
}

// ImportWithSectors is Import of an image whose sectors have 512 or 4096 bytes. With 0 they are
// as its GPT says, or stay the disk's. A host whose disks have no SectorBytes ignores the size.
func (c *Client) ImportWithSectors(ctx context.Context, vm, disk string, image io.Reader, size int64, asIs bool, sectorBytes int) (Disk, error) {
	path, query := diskPath(vm, disk)+"/content", url.Values{}
	if asIs {
		query.Set("as-is", "true")
	}
	if sectorBytes != 0 {
		query.Set("sector_bytes", strconv.Itoa(sectorBytes))
	}
	if len(query) > 0 {
		path += "?" + query.Encode()
	}
	return c.send(ctx, path, image, size)
}

// DiskSums are checksums of pieces of a disk that follow each other. They may end before the disk does; there is at least one.
type DiskSums struct {
	PieceBytes int64    `json:"piece_bytes"` // the disk's last piece may be shorter
	SHA256     []string `json:"sha256"`      // in hex
}

// Sums returns checksums of a disk of a VM that is stopped, from a byte on, which is a multiple of 512. They tell how far an import came that broke
// off. An older host answers with status 404.
func (c *Client) Sums(ctx context.Context, vm, disk string, from int64) (s DiskSums, err error) {
	return s, c.call(ctx, http.MethodGet, diskPath(vm, disk)+"/sums?from="+strconv.FormatInt(from, 10), nil, &s)
}

// ImportRest ends an import that broke off. rest is the image from a byte on, which is a multiple of 512; the disk keeps what it has before that byte.
func (c *Client) ImportRest(ctx context.Context, vm, disk string, from int64, rest io.Reader) (Disk, error) {
	return c.send(ctx, diskPath(vm, disk)+"/rest?from="+strconv.FormatInt(from, 10), rest, -1)
}

// send puts an image of size bytes, or of unknown size: -1.
func (c *Client) send(ctx context.Context, path string, image io.Reader, size int64) (d Disk, err error) {
	// What the host refuses it refuses before it takes the image.
	header := http.Header{"Content-Type": {"application/octet-stream"}, "Expect": {"100-continue"}}
	return upload[Disk](ctx, c, path, io.NopCloser(image), size, header)
}

// ExportDisk returns the content of a disk of a VM that is stopped, and its size in bytes. ctx bounds the stream's life.
func (c *Client) ExportDisk(ctx context.Context, vm, disk string) (io.ReadCloser, int64, error) {
	a, err := c.open(ctx, http.MethodGet, diskPath(vm, disk)+"/content", nil)
	if err != nil {
		return nil, 0, err
	}
	return a.Body, a.ContentLength, nil
}

// CopyHeader names the host in the answer to an export with ?copy=. Release 0.3.0 ignores that
// parameter, and sends no such header.
const CopyHeader = "Duet-Copy"

// ExportCopy is ExportDisk from one host's disk of the mirror, whatever the state of that disk and
// of the VM.
func (c *Client) ExportCopy(ctx context.Context, vm, disk, host string) (io.ReadCloser, int64, error) {
	a, err := c.open(ctx, http.MethodGet, diskPath(vm, disk)+"/content?copy="+url.QueryEscape(host), nil)
	if err != nil {
		return nil, 0, err
	}
	if a.Header.Get(CopyHeader) == "" {
		a.Body.Close()
		return nil, 0, Errorf(http.StatusNotImplemented, "the host's release can't read one copy of a disk: update it first")
	}
	return a.Body, a.ContentLength, nil
}

// Mark is what a printed table has behind the value of a row in trouble: an exclamation mark, and the trouble, unless the verdict below
// the table says the same.
func (r Report) Mark(row ReportRow) string {
	switch {
	case row.Trouble == "":
		return ""
	case strings.HasSuffix(r.Verdict, row.Trouble), strings.Contains(r.Verdict, row.Trouble+", and "):
		return "\t!"
	}
	return "\t! " + OneLine(row.Trouble)
}
