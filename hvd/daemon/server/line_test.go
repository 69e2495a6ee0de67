package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/esxitest"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/tier"
)

// The modelled line, and the modelled volume.
const (
	lineRate, lineTrip                  = 125_000_000, 20 * time.Millisecond
	volumeRate, volumeTrip, volumeFlush = 500_000_000, time.Millisecond / 2, 10 * time.Millisecond
)

// shared is a medium that takes turns among its users.
type shared struct {
	mu   sync.Mutex
	free time.Time
}

func (s *shared) carry(bytes, rate int) {
	s.mu.Lock()
	if now := time.Now(); s.free.Before(now) {
		s.free = now
	}
	s.free = s.free.Add(time.Duration(bytes) * time.Second / time.Duration(rate))
	wait := time.Until(s.free)
	s.mu.Unlock()
	time.Sleep(wait)
}

// line is a listener in memory, for synctest. An answer begins lineTrip after its request, and all
// connections share lineRate, a TLS record at a time.
type line struct {
	shared
	conns chan net.Conn
	once  sync.Once
}

type lineEnd struct {
	net.Conn
	line  *line
	asked chan struct{}
}

func (l *line) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 443} }
func (l *line) Close() error   { l.once.Do(func() { close(l.conns) }); return nil }

func (l *line) Accept() (net.Conn, error) {
	if c, ok := <-l.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (e lineEnd) Read(p []byte) (int, error) {
	n, err := e.Conn.Read(p)
	if n > 0 && len(e.asked) == 0 {
		e.asked <- struct{}{}
	}
	return n, err
}

func (e lineEnd) Write(p []byte) (int, error) {
	select {
	case <-e.asked:
		time.Sleep(lineTrip)
	default:
	}
	e.line.carry(len(p), lineRate)
	return e.Conn.Write(p)
}

// overLine starts a mock at the far end of a modelled line, within synctest.
func overLine(t *testing.T) *esxitest.Server {
	l, usual := &line{conns: make(chan net.Conn)}, webTransport
	s := esxitest.StartOn(t, l)
	// The line is cut before the server closes. That would write to its connections under a mutex, and
	// synctest's clock stands still while anybody waits for one.
	t.Cleanup(func() { webTransport = usual; time.Sleep(time.Minute) })
	webTransport = func() *http.Transport {
		transport := usual()
		transport.Proxy, transport.TLSClientConfig = nil, &tls.Config{InsecureSkipVerify: true}
		transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			context.AfterFunc(t.Context(), func() { near.Close() })
			l.conns <- lineEnd{far, l, make(chan struct{}, 1)}
			time.Sleep(lineTrip)
			return near, nil
		}
		return transport
	}
	return s
}

// slowVolume is a volume in memory that takes time.
type slowVolume struct {
	volume.Blocks
	shared
	content []byte
}

func (v *slowVolume) Capacity() (uint64, int)    { return uint64(len(v.content) / 512), 512 }
func (v *slowVolume) Sync(context.Context) error { time.Sleep(volumeFlush); return nil }

func (v *slowVolume) Read(_ context.Context, lba uint64, p []byte) error {
	time.Sleep(volumeTrip)
	v.carry(copy(p, v.content[lba*512:]), volumeRate)
	return nil
}

func (v *slowVolume) Write(_ context.Context, lba uint64, p []byte) error {
	time.Sleep(volumeTrip)
	v.carry(copy(v.content[lba*512:], p), volumeRate)
	return nil
}

// snapshotted gives the mock's first disk a size and some snapshots, each with a tenth of its pages.
// It returns the disk as the guest sees it, and the size of all its files.
func snapshotted(s *esxitest.Server, kind string, size, snapshots int) (disk []byte, stored int) {
	const dir = "[store 1] My VM/"
	disk, r := bytes.Repeat([]byte{0xeb}, size), rand.New(rand.NewPCG(1, 2))
	s.Files[dir+"base-flat.vmdk"], stored = bytes.Clone(disk), size
	text := fmt.Appendf(nil, "# Disk DescriptorFile\nCID=00000001\nRW %d VMFS \"base-flat.vmdk\"", size/512)
	for i := range snapshots {
		delta, parent, file := imagetest.NewSnapshot(kind, size), fmt.Sprint(i, ".vmdk"), fmt.Sprint(i, "-delta.vmdk")
		delta.Scatter(disk, size/8192/10, r)
		s.Files[dir+parent], s.Files[dir+file], stored = text, delta.File, stored+len(delta.File)
		text = delta.Descriptor(file, parent)
	}
	s.Files[esxitest.Descriptor] = text
	return disk, stored
}

// importFirst imports the first disk of the mock's VM as a job does, or by its URL, onto a modelled volume.
func importFirst(t *testing.T, s *esxitest.Server, byURL bool, want []byte) error {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	v := &slowVolume{content: make([]byte, len(want))}
	im := vmimport.Import{Note: func(string, ...any) {}, Filled: func(api.Disk, int64) {}, Host: vmimport.Host{
		Disks:      func(context.Context) ([]api.Disk, error) { return nil, nil },
		CheckImage: func(context.Context, string, string, diskimage.Sample) (_ api.ImageCheck, _ error) { return },
		Import: func(ctx context.Context, _, _ string, image io.Reader, _ int64, _ bool, _ int) (api.Disk, error) {
			d, err := volume.NewDiskIO(v, volume.Extent{Blocks: uint64(len(want) / 512)})
			if err == nil {
				_, err = volume.CopyLayered(ctx, d, 0, diskimage.AsLayered(image), func(_, _ int64) {})
			}
			return api.Disk{}, err
		},
	}}
	var done int64
	im.Watch = func(string, string) (func(_, _ int64), func()) {
		return func(now, total int64) {
			if now < done || now > total {
				t.Errorf("the progress goes from %d to %d of %d", done, now, total)
			}
			done = now
		}, func() {}
	}
	var m *formats.Machine
	if byURL {
		name, file, beside, err := openWeb(ctx, new(formats.Far), "https://127.0.0.1/web/My%20VM.vmdk")
		if err == nil {
			m, err = formats.OpenListed(file, name, nil, beside)
		}
		if err != nil {
			return err
		}
	} else {
		files, err := openESXi(ctx, s.Source)
		if err != nil {
			return err
		}
		defer files.close()
		files.during(ctx, esxiJobPatience)
		m, im.Host = files.Machine, files.guard(im.Host)
	}
	_, image, err := m.Next()
	if err == nil {
		err = im.Put(ctx, "root", image, image.Size)
	}
	if err == nil && (!bytes.Equal(v.content, want) || done != image.Size) {
		t.Errorf("the disk differs, or its progress ends at %d of %d", done, image.Size)
	}
	return err
}

// cost is what the import of a disk with snapshots takes, from the login to the logout.
type cost struct {
	stored, requests, fetched int
	share                     float64 // of the line, by the size of the files
}

func importCost(t *testing.T, byURL bool, kind string, size, snapshots int) (c cost) {
	synctest.Test(t, func(t *testing.T) {
		s := overLine(t)
		var disk []byte
		disk, c.stored = snapshotted(s, kind, size, snapshots)
		s.OnRequest = func(w http.ResponseWriter, r *http.Request) bool {
			var from, to int
			if n, _ := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &from, &to); n > 0 {
				c.requests, c.fetched = c.requests+1, c.fetched+to-from+1
			}
			name, web := strings.CutPrefix(r.URL.Path, "/web/")
			if web {
				http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(s.Files["[store 1] My VM/"+name]))
			}
			return web
		}
		begun := time.Now()
		esxiSays(t, importFirst(t, s, byURL, disk), "")
		c.share = float64(c.stored) / lineRate / time.Since(begun).Seconds()
	})
	t.Logf("%d snapshots in %s, by URL %t: files of %d MiB took %d requests for %d MiB, at %.2f of the line",
		snapshots, kind, byURL, c.stored>>20, c.requests, c.fetched>>20, c.share)
	return c
}

// Each request is a round trip. So their number has to follow the size of a disk's files, and not
// the number of the guest's writes.
func TestSnapshotsCostTheSizeOfTheirFiles(t *testing.T) {
	tier.In(t, "slow")
	for _, c := range []cost{
		importCost(t, false, imagetest.SESparse, 64<<20, 0),
		importCost(t, false, imagetest.SESparse, 64<<20, 1),
		importCost(t, false, imagetest.SESparse, 64<<20, 3),
		importCost(t, true, imagetest.SESparse, 64<<20, 3),
	} {
		if c.requests > 2*c.stored>>20 || c.fetched > c.stored*5/4 {
			t.Errorf("%+v: want at most two requests per MiB, and a quarter more bytes than the files have", c)
		}
	}
}

func TestImportLineAtSize(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 1})
	for _, c := range []cost{
		importCost(t, false, imagetest.SESparse, 1<<30, 3),
		importCost(t, false, imagetest.VMFSSparse, 1<<30, 3),
		importCost(t, true, imagetest.SESparse, 1<<30, 3),
	} {
		if c.share < 0.7 {
			t.Errorf("%+v: the goal is 0.7 of the line", c)
		}
	}
}
