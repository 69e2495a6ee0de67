package daemon

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/esxitest"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/disks"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/internal/remotetest"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/tier"
)

// listed waits for a job of a kind that matches.
func (h *host) listed(t *testing.T, c *api.Client, kind string, match func(api.Job) bool) (found api.Job) {
	t.Helper()
	h.eventually(t, "a job of kind "+kind, func() bool {
		list, _ := c.Jobs(t.Context())
		return slices.ContainsFunc(list, func(j api.Job) bool { found = j; return j.Kind == kind && match(j) })
	})
	return found
}

func (h *host) peekAddress() string {
	address := <-h.addr
	h.addr <- address
	return address
}

func wantCancelled(t *testing.T, v *volume.Volume, j api.Job) {
	t.Helper()
	if j.State != api.JobFailed || j.Text != jobs.ErrCancelled.Error() {
		t.Fatalf("after cancelling: %+v", j)
	}
	list, err := v.Definitions(t.Context())
	succeeds(t, err)
	for _, def := range list {
		if b, err := define.Block(t.Context(), v, def); err != nil || define.Held(b) {
			t.Fatalf("VM %s is held after a cancelled %s: %v", def.Name, j.Kind, err)
		}
	}
}

// uploadBySocket imports onto db's root as a browser does, but stalls at the reads that it is told.
func uploadBySocket(ctx context.Context, address string, image []byte, stalls func(at int64) bool) error {
	c, _, err := websocket.Dial(ctx, "wss://"+address+"/v1/import", &websocket.DialOptions{
		HTTPHeader: http.Header{"Authorization": {"Bearer s3cret"}},
		HTTPClient: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}, // it is the test's own
	})
	if err != nil {
		return err
	}
	defer c.CloseNow()
	err = wsjson.Write(ctx, c, api.ImportRequest{VM: "db", Disks: []string{"root"}, Files: []api.ImportFile{{Name: "disk.raw", SizeBytes: int64(len(image))}}})
	for err == nil {
		var step api.ImportStep
		switch err = wsjson.Read(ctx, c, &step); {
		case step.Found != nil:
			return nil
		case step.Error != "":
			return errors.New(step.Error)
		case step.Read != nil && !stalls(step.Read.At):
			err = c.Write(ctx, websocket.MessageBinary, image[step.Read.At:][:step.Read.Bytes])
		}
	}
	return err
}

// partitioned is an image that may replace a disk's data.
func partitioned(size int) []byte {
	image := bytes.Repeat([]byte("image!!\x00"), size/8)
	copy(image[446:], "\x80\x00\x00\x00\x83\x00\x00\x00\x01\x00\x00\x00\x07\x00\x00\x00"+strings.Repeat("\x00", 48)+"\x55\xaa")
	return image
}

// dialWithSmallBuffer makes a sender wait for the reader. Otherwise Linux may grow the receive
// buffer to 32 MiB, and a test's whole disk fits into that.
func dialWithSmallBuffer(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return conn, conn.(*net.TCPConn).SetReadBuffer(256 << 10)
}

// TestCancelStalledTransfers has host b cancel jobs of host a whose clients have stalled.
func TestCancelStalledTransfers(t *testing.T) {
	tier.In(t, "slow")
	a, b := both(t)
	v, ctx, image, def := a.format(t), deadline(t), partitioned(32<<20), definition("db", 64)
	def.Disks[0].SizeBytes = uint64(len(image))
	succeeds(t, errOf(define.Create(ctx, v, def)))
	a.start(t)
	address, onA := a.peekAddress(), a.client(t, "s3cret")
	a.ready(t, onA, "db", "root")
	b.start(t)
	onB, ended := b.client(t, "s3cret"), make(chan error, 1)
	cancel := func(kind string, after int64) {
		t.Helper()
		j := b.listed(t, onB, kind, func(j api.Job) bool { return j.SecondsLeft > 0 && j.DoneBytes >= after })
		j, err := onB.CancelJob(ctx, j.ID)
		succeeds(t, err)
		wantCancelled(t, v, j)
	}

	stalled, unblock := io.Pipe()
	defer unblock.Close()
	go func() {
		ended <- onA.ImportDisk(ctx, "db", "root", io.MultiReader(bytes.NewReader(image[:24<<20]), stalled), -1)
	}()
	cancel(api.JobImport, 8<<20) // where it is resumed
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "cancelled") {
		t.Errorf("the upload: %v", err)
	}
	succeeds(t, errOf(onA.ImportRest(ctx, "db", "root", 8<<20, bytes.NewReader(image[8<<20:]))))
	if !bytes.Equal(export(t, onA, "db", "root"), image) {
		t.Error("the resumed import has left other data")
	}

	narrow := api.Dial(api.Config{Address: address, Token: "s3cret", DialContext: dialWithSmallBuffer})
	defer narrow.Close()
	download, _, err := narrow.ExportDisk(ctx, "db", "root")
	succeeds(t, err)
	defer download.Close()
	succeeds(t, errOf(io.CopyN(io.Discard, download, 3<<20)))
	cancel(api.JobExport, 0)
	if _, err := io.Copy(io.Discard, download); err == nil {
		t.Error("the download looks complete")
	}

	go func() {
		ended <- uploadBySocket(ctx, address, image, func(at int64) bool { return at >= 16<<20 && at < 24<<20 })
	}()
	cancel(api.JobImport, 0)
	if <-ended == nil {
		t.Error("the browser's upload looks complete")
	}
}

// TestCancelZeroingAndCopy cancels each during its first write to a disk that has former data.
func TestCancelZeroingAndCopy(t *testing.T) {
	h, ctx := single(t, "a"), deadline(t)
	v, _ := h.used(t)
	def := definition("web", 64)
	def.Disks[0].SizeBytes = 8 << 20
	succeeds(t, errOf(define.Create(ctx, v, def)))
	e, err := v.Disk(ctx, "web", "root")
	succeeds(t, err)
	stale, err := v.Definition(ctx, "web")
	succeeds(t, err)
	var passes atomic.Bool
	writes := make(chan struct{})
	h.fault = func(op volume.Op, lba uint64, _ int) volume.Fault {
		if op == volume.OpWrite && lba >= e.FirstLBA && lba < e.FirstLBA+2048 && !passes.Swap(true) {
			writes <- struct{}{}
			<-writes
		}
		return volume.Fault{}
	}
	d := h.startInstance(t)
	c := h.client(t, "s3cret")
	cancel := func(kind string) {
		t.Helper()
		<-writes
		j := h.listed(t, c, kind, func(j api.Job) bool { return j.VM == "web" && j.Target == "root" })
		noWait, end := context.WithCancel(ctx)
		end()
		d.jobs.Cancel(noWait, j.ID)
		writes <- struct{}{}
		wantCancelled(t, v, h.ended(t, c, api.JobFailed)(j, nil))
		new(disks.Tender).Tend(ctx, d.disks, v, volume.Contents{VMs: []volume.Definition{stale}})
		// The state is on the volume, so it keeps the partner from zeroing as well.
		if disk := h.ready(t, c, "web", "root"); disk.State != volume.DiskPartial || !strings.Contains(disk.Error, "cancelled") {
			t.Errorf("after the %s job: %+v", kind, disk)
		}
		_, _, err := c.ExportDisk(ctx, "web", "root")
		refusedAs(t, "an export", err, api.ReasonDisksUnready)
		refusedAs(t, "a start", c.Start(ctx, "web"), api.ReasonDisksUnready)
	}
	cancel(api.JobZero)
	passes.Store(false)
	go c.CopyDisk(ctx, "db", "root", api.DiskName{VM: "web", Disk: "root"})
	cancel(api.JobCopy)
	succeeds(t, c.ImportDisk(ctx, "web", "root", bytes.NewReader(partitioned(4096)), 4096))
	if bytes.Contains(export(t, c, "web", "root"), []byte("secret")) {
		t.Error("the disk shows former data")
	}
}

func TestOperationsShowTheirJobs(t *testing.T) {
	h, server, ctx := single(t, "a"), remotetest.StartSFTP(t), deadline(t)
	succeeds(t, os.MkdirAll(h.opt.RunDir, 0o700))
	succeeds(t, os.WriteFile(filepath.Join(h.opt.RunDir, "db.state"), []byte(`{"role": "standby", "owner": "nobody"}`), 0o600))
	v, def := h.used(t)
	_ = v.Fill(ctx, def, "root", volume.DiskPartial, func(context.Context, *volume.DiskIO) error { return io.ErrUnexpectedEOF })
	h.start(t)
	address, c, image := h.peekAddress(), h.client(t, "s3cret"), partitioned(4096)
	h.ready(t, c, "db", "root")
	settings, _ := json.Marshal(map[string]any{"backup": map[string]any{"url": server.URL, "ssh_key": server.SSHKey}})
	change(t, c, "", string(settings))
	unknown, ok := errors.AsType[*api.Error](errOf(c.VMBackups(ctx, "")))
	if !ok {
		t.Fatal("the destination's host key isn't asked for")
	}
	change(t, c, "", fmt.Sprintf(`{"backup": {"host_key": %q}}`, unknown.HostKey))

	seen, tried := map[string]bool{}, map[*ops.Op]bool{}
	shows := func(op *ops.Op, err error) {
		t.Helper()
		if err != nil || op.Job == "" {
			t.Fatalf("%s, with job %q: %v", op.ID, op.Job, err)
		}
		j := h.listed(t, c, op.Job, func(j api.Job) bool { return !seen[j.ID] })
		seen[j.ID], tried[op] = true, true
		h.ended(t, c, api.JobDone)(j, nil)
	}
	shows(ops.ResumeImport.Op, errOf(c.ImportRest(ctx, "db", "root", 0, bytes.NewReader(image))))
	shows(ops.ImportDisk.Op, c.ImportDisk(ctx, "db", "root", bytes.NewReader(image), -1))
	shows(ops.OpenImport.Op, uploadBySocket(ctx, address, image, func(int64) bool { return false }))
	export(t, c, "db", "root")
	shows(ops.ExportDisk.Op, nil)
	shows(ops.AddDisk.Op, errOf(c.AddDisk(ctx, "db", "data", 1<<20)))
	shows(ops.GrowDisk.Op, errOf(c.GrowDisk(ctx, "db", "data", 2<<20)))
	shows(ops.CopyDisk.Op, errOf(c.CopyDisk(ctx, "db", "root", api.DiskName{VM: "db", Disk: "data"})))
	shows(ops.PlanSpool.Op, errOf(c.PlanSpool(ctx, api.SpoolPlan{Bytes: 1 << 20, PoolHasRoom: true})))
	shows(ops.TakeSnapshot.Op, errOf(c.TakeSnapshot(ctx, "db", api.SnapshotRequest{Name: "old"})))
	shows(ops.RollBack.Op, errOf(c.RollBack(ctx, "db", "old")))
	shows(ops.StageDisk.Op, errOf(c.StageDisk(ctx, "db", "more", api.NewDisk{SizeBytes: 1 << 20})))
	succeeds(t, c.Withdraw(ctx, "db"))
	shows(ops.ApplyChanges.Op, errOf(c.ApplyPending(ctx, "db")))
	shows(ops.CloneVM.Op, errOf(c.CloneVM(ctx, "db", api.CloneRequest{Name: "clone"})))
	shows(ops.BackUpVM.Op, errOf(c.BackUpVM(ctx, "db", api.BackupRequest{})))
	shows(ops.VerifyBackups.Op, errOf(c.VerifyBackups(ctx, api.VerifyRequest{})))
	shows(ops.RestoreVM.Op, errOf(c.RestoreVM(ctx, api.RestoreRequest{VM: "db", Name: "restored"})))
	shows(ops.DeleteBackups.Op, errOf(c.DeleteBackups(ctx, api.DeleteBackupsRequest{VM: "db", All: true})))
	from, err := c.ReadVM(ctx, "db", "", 0)
	succeeds(t, err)
	defer from.Close()
	shows(ops.WriteVM.Op, errOf(c.WriteVM(ctx, "uploaded", false, from)))
	shows(ops.ReadVM.Op, nil)
	esxi := esxitest.Start(t)
	esxi.Files[esxitest.Descriptor] = []byte("# Disk DescriptorFile\nRW 2048 ZERO") // the volume is nearly full
	shows(ops.ImportESXi.Op, errOf(c.ImportESXi(ctx, api.ESXiImport{From: esxi.Source})))
	answer, err := c.Send(ctx, http.MethodPost, "/v1/vms/db/reboot") // it fails, since the VM is off
	succeeds(t, err)
	answer.Body.Close()
	h.listed(t, c, ops.RebootVM.Job, func(j api.Job) bool { return j.VM == "db" })
	tried[ops.RebootVM.Op] = true
	tried[ops.MoveVolume.Op] = true                            // it needs a mirror: see moving.start
	tried[ops.InsertCD.Op], tried[ops.EjectCD.Op] = true, true // they need a guest: see nativetest's TestCDChanges
	for _, op := range ops.All {
		if op.Job != "" && !tried[op] {
			t.Errorf("%s wasn't tried", op.ID)
		}
	}
}

// The VMs are off and leave the host's memory free, but could claim all of it.
func TestJobsLeaveTheVMsTheirMemory(t *testing.T) {
	h := single(t, "a")
	v, _ := h.used(t)
	c, ctx := h.serving(t), deadline(t)
	succeeds(t, errOf(define.Create(ctx, v, definition("web", 600))))
	h.ready(t, c, "web", "root")
	stalled, unblock := io.Pipe()
	defer unblock.Close()
	go func() {
		_ = c.ImportDisk(ctx, "web", "root", io.MultiReader(bytes.NewReader(partitioned(512<<10)), stalled), -1)
	}()
	h.listed(t, c, api.JobImport, func(api.Job) bool { return true })
	refusedAs(t, "a second job", errOf(c.TakeSnapshot(ctx, "db", api.SnapshotRequest{})), api.ReasonNoMemory)
	succeeds(t, errOf(c.Redefine(ctx, "db", []byte(`{"memory_mib": 32}`))))
	h.ended(t, c, api.JobDone)(c.TakeSnapshot(ctx, "db", api.SnapshotRequest{}))
}
