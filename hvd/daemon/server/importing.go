package server

import (
	"cmp"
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
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

const (
	// maxImports is how many there may be at once: each keeps 48 MiB of its files, and more for large snapshots.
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
		im := &importer{ctx: ctx, table: h.Table, socket: c, messages: make(chan []byte, 1)}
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
		err = im.filler(name).Send(im.ctx, im.Disks[0], io.NewSectionReader(file, 0, s.Size), s.Size)
	} else if im.VM != "" && im.Insert {
		show, _ := im.filler(name).Watch("cd", "")
		image := &watchedReader{Reader: io.NewSectionReader(file, 0, s.Size), show: func(n int64) { show(n, s.Size) }}
		_, err = ops.InsertCD.From(im.table)(im.ctx, im.VM, image, s.Size)
	}
	return &api.ImportFound{Disks: []api.ImportDisk{{SizeBytes: s.Size}}}, err
}

// watchedReader shows how many bytes were read.
type watchedReader struct {
	io.Reader
	show func(int64)
	n    int64
}

func (r *watchedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.n += int64(n)
	r.show(r.n)
	return n, err
}

// machine describes a VM, and imports it or fills the disks that are named.
func (im *importer) machine(name string, m *formats.Machine) (*api.ImportFound, error) {
	// To fill a disk, the host needs no size.
	if c := cmp.Or(im.Plan, im.Create); im.VM == "" || c != nil && (c.SizeBytes == 0 || len(m.Disks) > 1) {
		if err := m.Measure(maxUnpacked, func(_, _ int64) error { return im.ctx.Err() }); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	if len(m.Disks) == 0 {
		return nil, fmt.Errorf("%s describes a VM without disks", name)
	}
	if im.Plan != nil || im.VM == "" && im.Create == nil {
		found, err := survey(newPlan(im.ctx, im.table, m, vmimport.Options{Name: im.VM, Path: name}, *cmp.Or(im.Plan, &api.ImportOptions{})), m)
		return &found, err
	}
	uefi, bios := m.UEFI, m.BIOS
	if im.Create != nil {
		if err := im.create(name, m); err != nil {
			return nil, err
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
			uefi, bios = m.Firmware(image)
		}
		if i < len(im.Disks) {
			if err := im.filler(name).Put(im.ctx, im.Disks[i], image, m.Disks[i].Size); err != nil {
				return nil, err
			}
		}
	}
	found := vmimport.Found(m)
	found.UEFI, found.BIOS = uefi, bios
	return &found, nil
}

// newPlan plans an import on this pair, with a client's options.
func newPlan(ctx context.Context, t ops.Table, m *formats.Machine, o vmimport.Options, c api.ImportOptions) vmimport.Plan {
	o.Size, o.Fix, o.VLANs, o.TimeZone = c.SizeBytes, c.Fix, c.VLANs, c.TimeZone
	return vmimport.NewPlan(m.Machine, ops.GetHost.From(t)(ctx), o, c.Patch)
}

// survey describes a VM and its plan. What a form can still correct is no error.
func survey(p vmimport.Plan, m *formats.Machine) (api.ImportFound, error) {
	found, err := p.Survey(m)
	if err != nil {
		return found, err
	}
	for i, d := range m.Disks {
		if d.Size == 0 && (i > 0 || p.Size == 0) {
			return found, fmt.Errorf("%s doesn't tell how large disk %d is: unpack that, and import it by itself", p.Path, i+1)
		}
	}
	if err := p.Check(); err != nil {
		found.Refusal = api.OneLine(err.Error())
	}
	if found.BootWhy != "" {
		found.Notes = append(found.Notes, vmimport.BootNote(found))
	}
	return found, nil
}

func (im *importer) create(name string, m *formats.Machine) error {
	f := im.filler(name)
	f.Plan = newPlan(im.ctx, im.table, m, vmimport.Options{Name: im.VM, Path: name}, *im.Create)
	im.VM, auditEntry(im.ctx).Action = f.Name, fmt.Sprintf("import VM %.40s", f.Name)
	if err := f.Check(); err != nil {
		return err
	}
	_, before, err := f.Begin(im.ctx)
	if err != nil {
		return err
	}
	return f.Fill(im.ctx, m, before)
}

// filler reports to the client. If a message fails, the socket closes, and that ends the import.
func (im *importer) filler(name string) vmimport.Import {
	f, notes := vmimport.Import{Host: ImportHost(im.table)}, ""
	f.Name, f.Path = im.VM, name
	f.Note = func(format string, args ...any) { notes += api.OneLine(fmt.Sprintf(format, args...)) + ". " }
	f.Filled = func(d api.Disk, _ int64) {
		d.Note, notes = strings.TrimSuffix(notes+d.Note, ". "), ""
		_ = im.say(api.ImportStep{Filled: &d})
	}
	f.Watch = func(disk, doing string) (func(done, total int64), func()) {
		var told time.Time
		return func(done, total int64) {
			if time.Since(told) >= progressEvery || done == total {
				told = time.Now()
				_ = im.say(api.ImportStep{Progress: &api.ImportProgress{Disk: disk, DoneBytes: done, SizeBytes: total, Verifying: doing != ""}})
			}
		}, func() {}
	}
	return f
}

// ImportHost lets an import run in the daemon, by its own operations.
func ImportHost(t ops.Table) vmimport.Host {
	return vmimport.Host{
		Create: ops.CreateVM.From(t), Redefine: ops.ChangeDefinition.From(t), Disks: ops.ListDisks.From(t), Timeout: ops.CreateVM.Limit,
		CheckImage: ops.CheckImage.From(t), ImportRest: ops.ResumeImport.From(t), Sums: ops.GetDiskSums.From(t),
		Export: func(ctx context.Context, vm, disk string, w io.Writer) error {
			return ops.ExportDisk.From(t)(ctx, vm, disk, "", func(int64) {}, w)
		},
		GrowDisk: func(ctx context.Context, vm, disk string, n uint64) (api.Disk, error) {
			return ops.GrowDisk.From(t)(ctx, vm, disk, api.DiskSize{SizeBytes: n})
		},
		Import: func(ctx context.Context, vm, disk string, image io.Reader, size int64, asIs bool, sectorBytes int) (api.Disk, error) {
			if asIs {
				return ops.ImportDisk.From(t).ImportAsIs(ctx, vm, disk, image, size, sectorBytes)
			}
			return ops.ImportDisk.From(t).ImportDisk(ctx, vm, disk, image, size, sectorBytes)
		},
	}
}
