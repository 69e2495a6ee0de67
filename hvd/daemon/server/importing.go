package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/coder/websocket"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/jobs"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

const (
	// maxImports is how many there may be at once: each keeps some ten MiB of its files.
	maxImports = 4
	// maxUnpacked is how far a compressed raw disk is unpacked to find its size, in bytes.
	maxUnpacked = 2 << 40
	// progressEvery is how often a client hears how far an image is.
	progressEvery = 500 * time.Millisecond
)

// importer is a conversation of api.ImportRequest. A browser has no programs for the formats of images, and can't ask other web servers: so the host
// reads the files, at the places that their format needs.
type importer struct {
	api.ImportRequest
	ctx      context.Context // ends when the client leaves
	disks    ops.Importer
	table    ops.Table
	socket   *websocket.Conn
	messages chan []byte
	far      formats.Far
}

// imports serves /v1/import. Pages of other sites are refused by their Origin.
func (h *handler) imports() http.HandlerFunc {
	running := make(chan struct{}, maxImports)
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			answer(w, nil, api.Errorf(http.StatusUpgradeRequired, "this is a WebSocket; programs put a raw image onto a disk by PUT"))
			return
		}
		c, err := websocket.Accept(w, r, nil)
		if err != nil {
			return // the client has its answer
		}
		defer c.CloseNow()
		c.SetReadLimit(formats.MostFetched)
		ctx, cancel := context.WithCancel(r.Context())
		ctx = jobs.WithUnblock(ctx, cancel)
		defer cancel()
		im := &importer{ctx: ctx, disks: ops.ImportDisk.From(h.Table), table: h.Table, socket: c, messages: make(chan []byte, 1)}
		go func() { im.listen(); cancel() }()
		var last api.ImportStep
		select {
		case running <- struct{}{}:
			defer func() { <-running }()
			last.Found, err = im.run()
		default:
			err = fmt.Errorf("this host is busy with %d imports: try again when one has ended", maxImports)
		}
		entry := auditEntry(ctx)
		if entry.VM = im.VM; err != nil {
			entry.Outcome, last = api.AuditFailed, api.ImportStep{Error: api.OneLine(err.Error())}
		}
		if im.say(last) == nil {
			_ = c.Close(websocket.StatusNormalClosure, "") // all is said
		}
	}
}

// listen reads until the client leaves, which is so noticed while nothing is asked of it, too.
func (im *importer) listen() {
	for {
		_, b, err := im.socket.Read(im.ctx)
		if err != nil {
			return
		}
		select {
		case im.messages <- b:
		default:
			return // it sends what nobody has asked for
		}
	}
}

func (im *importer) hear() ([]byte, error) {
	select {
	case b := <-im.messages:
		return b, nil
	case <-im.ctx.Done():
		return nil, errors.New("the browser tab that had the file was closed")
	case <-time.After(writeTimeout):
		return nil, fmt.Errorf("the browser that has the file has sent nothing for %v", writeTimeout)
	}
}

func (im *importer) say(step api.ImportStep) error {
	b, err := json.Marshal(step)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(im.ctx, writeTimeout)
	defer cancel()
	return im.socket.Write(ctx, websocket.MessageText, b)
}

func (im *importer) run() (*api.ImportFound, error) {
	b, err := im.hear()
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(b, &im.ImportRequest); err != nil {
		return nil, fmt.Errorf("request: %w", err)
	}
	name, file, beside, err := im.open()
	if err != nil {
		return nil, err
	}
	if im.CD {
		return im.cd(name, file)
	}
	var names []string
	for _, f := range im.Files {
		names = append(names, f.Name)
	}
	m, err := formats.OpenListed(file, name, names, beside)
	if err != nil {
		return nil, err
	}
	defer m.Close()
	return im.machine(name, m)
}

// open returns the first file with its name for people, and a way to those beside it.
func (im *importer) open() (name string, file pieces.File, beside formats.Beside, err error) {
	if im.URL != "" && len(im.Files) == 0 {
		return openWeb(im.ctx, &im.far, im.URL)
	}
	if im.URL != "" || len(im.Files) == 0 || slices.ContainsFunc(im.Files, func(f api.ImportFile) bool { return f.SizeBytes < 0 }) {
		return "", nil, nil, errors.New("request: expected files with their sizes, or a URL")
	}
	clients := func(i int) pieces.File {
		return im.far.File(im.Files[i].SizeBytes, func(at int64, n int) ([]byte, error) {
			if err := im.say(api.ImportStep{Read: &api.ImportRange{File: i, At: at, Bytes: n}}); err != nil {
				return nil, err
			}
			return im.hear()
		})
	}
	return im.Files[0].Name, clients(0), func(name string) (pieces.File, error) {
		i := slices.IndexFunc(im.Files, func(f api.ImportFile) bool { return f.Name == path.Base(name) }) // browsers tell no directories
		if i < 0 {
			return nil, absent("choose this file as well")
		}
		return clients(i), nil
	}, nil
}

// absent is fs.ErrNotExist in other words.
type absent string

func (a absent) Error() string        { return string(a) }
func (a absent) Is(target error) bool { return target == fs.ErrNotExist }

func (im *importer) cd(name string, file pieces.File) (*api.ImportFound, error) {
	s, err := diskimage.Read(file, file.Size())
	if err == nil {
		err = s.CheckCD()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if im.VM != "" && len(im.Disks) > 0 {
		err = im.fill(im.disks.ImportAsIs, im.Disks[0], io.NewSectionReader(file, 0, s.Size), &formats.Image{Size: s.Size}, s.Size)
	}
	return &api.ImportFound{Disks: []api.ImportDisk{{SizeBytes: s.Size}}}, err
}

// machine describes a VM, and fills the disks that are named.
func (im *importer) machine(name string, m *formats.Machine) (*api.ImportFound, error) {
	found := &api.ImportFound{Name: m.Name, MemoryMiB: m.MemoryMiB, Processors: m.Processors, UEFI: m.UEFI, BIOS: m.BIOS, MACs: m.MACs, LeftOut: m.LeftOut}
	if im.VM == "" { // to fill a disk, the host needs no size
		if err := m.Measure(maxUnpacked, func(_, _ int64) error { return im.ctx.Err() }); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	for {
		i, image, err := m.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		if i == 0 {
			found.UEFI, found.BIOS = m.Firmware(image)
		}
		if im.VM != "" && i < len(im.Disks) {
			if err := im.put(im.Disks[i], image, m.Disks[i].Size); err != nil {
				return nil, err
			}
		}
	}
	for i, d := range m.Disks {
		if d.Size == 0 && im.VM == "" {
			return nil, fmt.Errorf("%s doesn't tell how large disk %d is: unpack that, and import it by itself", name, i+1)
		}
		found.Disks = append(found.Disks, api.ImportDisk{SizeBytes: d.Size, Empty: d.File == ""})
	}
	if len(found.Disks) == 0 {
		return nil, fmt.Errorf("%s describes a VM without disks", name)
	}
	return found, nil
}

// put verifies an image of about so many bytes, and puts it onto a disk.
func (im *importer) put(disk string, image *formats.Image, about int64) error {
	var told time.Time
	if err := image.Verify(func(done, total int64) error {
		if time.Since(told) < progressEvery {
			return nil
		}
		told = time.Now()
		return im.say(api.ImportStep{Progress: &api.ImportProgress{Disk: disk, DoneBytes: done, SizeBytes: total, Verifying: true}})
	}); err != nil {
		return err
	}
	s, err := image.Sample()
	if err != nil {
		return err
	}
	take := im.disks.ImportDisk
	if image.Decoded() && !diskimage.HasHeader(s.Head) { // ImportDisk can't tell that it is a disk
		if _, err := ops.CheckImage.From(im.table)(im.ctx, im.VM, disk, s); err != nil {
			return err
		}
		take = im.disks.ImportAsIs
	}
	return im.fill(take, disk, image.Reader(), image, about)
}

// fill has take put the content of an image onto a disk. That has about so many bytes.
func (im *importer) fill(take taker, disk string, content io.Reader, image *formats.Image, about int64) error {
	r := &reported{Reader: content, im: im, progress: api.ImportProgress{Disk: disk, SizeBytes: about}}
	d, err := take(im.ctx, im.VM, disk, r, image.Size, image.SectorSize())
	if err != nil {
		return err
	}
	if image.Note != "" {
		d.Note = strings.TrimSuffix(api.OneLine(image.Note)+". "+d.Note, ". ")
	}
	return im.say(api.ImportStep{Filled: &d})
}

// reported is an image that tells the client how far it was read.
type reported struct {
	io.Reader
	im       *importer
	progress api.ImportProgress
	told     time.Time
}

// Read implements io.Reader. A disk's job calls it, where a format's slip over a strange file would end the daemon, and not only this request.
func (r *reported) Read(p []byte) (n int, err error) {
	defer func() {
		if slip := recover(); slip != nil {
			n, err = 0, pieces.Damaged("%v", slip)
		}
	}()
	n, err = r.Reader.Read(p)
	if errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, pieces.ErrDamaged) {
		err = pieces.Damaged("it ends too early")
	}
	if r.progress.DoneBytes += int64(n); time.Since(r.told) >= progressEvery || err == io.EOF {
		r.told = time.Now()
		if err := r.im.say(api.ImportStep{Progress: &r.progress}); err != nil {
			return n, err
		}
	}
	return n, err
}
