package nativetest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// patient lets a host stall for a while: a busy computer is no fault.
func patient(c *hostcfg.Config) { c.StallLimitMS = 2000 }

// jobsOf returns a function that takes a request's results, and waits until its job is done.
func jobsOf(ctx context.Context, t *testing.T, pair *pairlab.Pair) func(api.Job, error) api.Job {
	return func(j api.Job, err error) api.Job {
		t.Helper()
		check(t, err)
		j, err = pair.AwaitJob(ctx, j)
		check(t, err)
		t.Logf("%s: %s", j.Kind, j.Text)
		return j
	}
}

// serves starts the guest, and wants it protected and with what Pair.Keep has stored.
func serves(ctx context.Context, t *testing.T, pair *pairlab.Pair, want string) {
	t.Helper()
	check(t, pair.StartGuest(ctx, "a"))
	_, err := pair.WaitProtected(ctx)
	check(t, err)
	if got := kept(ctx, t, pair); got != want {
		t.Errorf("the guest has %q, want %q", got, want)
	}
}

func stopGuest(ctx context.Context, t *testing.T, pair *pairlab.Pair) {
	t.Helper()
	check(t, pair.API("a").Stop(ctx, pairlab.Guest))
	awaitOnBoth(ctx, t, pair, pairlab.Guest, "off")
}

// TestSnapshots asks the secondary's host, which reads the guest through its partner.
func TestSnapshots(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{HostConfig: patient})
	done, b := jobsOf(ctx, t, pair), pair.API("b")
	check(t, pair.Keep(ctx, "before"))
	want := onVolume(ctx, t, pair, pairlab.Guest)
	done(b.TakeSnapshot(ctx, pairlab.Guest, api.SnapshotRequest{Name: "old"}))
	check(t, pair.Keep(ctx, "after"))
	done(b.CloneVM(ctx, pairlab.Guest, api.CloneRequest{Name: "then", Snapshot: "old"}))
	done(b.CloneVM(ctx, pairlab.Guest, api.CloneRequest{Name: "now"}))
	if !bytes.Equal(onVolume(ctx, t, pair, "then"), want) || !bytes.Equal(onVolume(ctx, t, pair, "now"), onVolume(ctx, t, pair, pairlab.Guest)) {
		t.Error("a clone's disk isn't its original's")
	}
	if _, err := b.RollBack(ctx, pairlab.Guest, "old"); refusalReason(err) != api.ReasonNotStopped {
		t.Errorf("a rollback of a VM that runs: %v", err)
	}
	stopGuest(ctx, t, pair)
	done(b.RollBack(ctx, pairlab.Guest, "old"))
	serves(ctx, t, pair, "before")
	check(t, b.DeleteSnapshot(ctx, pairlab.Guest, "old"))
	if list, err := b.Snapshots(ctx, pairlab.Guest); err != nil || len(list) > 0 {
		t.Errorf("after the deletion: %v, %v", list, err)
	}
}

// TestDiskGrowsWhileRunning grows a disk that has another one behind it. The model guest's requests
// for the new part fail unless its device has grown, on both hosts.
func TestDiskGrowsWhileRunning(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	for _, cpus := range []int{0, 2} {
		t.Run(fmt.Sprint(cpus, " CPUs"), func(t *testing.T) {
			t.Parallel()
			ctx, pair := startPair(t, pairlab.Config{CPUs: cpus, HostConfig: patient, Twin: true})
			before, err := pair.Info(ctx)
			check(t, err)
			bulk := modelguest.Bulk{Count: 24, Size: 68 << 10, Stride: 512 << 10}
			_, err = pair.API("b").GrowDisk(ctx, pairlab.Guest, "root", bulk.DiskBytes())
			check(t, err)
			guest := dial(ctx, t, pair.Dial)
			check(t, pair.Wait(ctx, modelguest.Tick, "the guest to be told", func(context.Context) (bool, string) {
				reply, err := guest.do("SECTORS")
				return reply == fmt.Sprint(":", bulk.DiskBytes()/volume.SectorSize), fmt.Sprint(reply, err)
			}))
			for range pairlab.Names { // the second time on a replica that began with the larger disk
				primary, err := pair.WaitProtected(ctx)
				bulk.Seed++
				check(t, err, guest.expect(bulk.Write(), "+OK"), guest.expect(bulk.Check(), "+OK"))
				checkNoDivergence(ctx, t, pair)
				check(t, pair.Host(primary).KillVM(pairlab.Guest), guest.expect(bulk.Check(), "+OK"), guest.expect("PING", "+PONG"))
				until(ctx, t, pair, pair.Peer(primary), "a failover", func(vm api.VM) bool { return vm.Live })
			}
			_, err = pair.SameGuest(ctx, before)
			check(t, err, dial(ctx, t, pair.Twin().Dial).expect("PING", "+PONG"))
			if offset, data := bulk.Request(bulk.Count - 1); !bytes.HasPrefix(onVolume(ctx, t, pair, pairlab.Guest)[offset:], data) {
				t.Error("the volume lacks the last write")
			}
		})
	}
}

const s3Secret = "the-secret-key-of-the-bucket"

// startS3 starts an S3 server, and returns the settings by which a native host reaches it.
func startS3(t *testing.T) hostcfg.Backup {
	store := s3mem.New()
	check(t, store.CreateBucket("duet"))
	server := httptest.NewServer(gofakes3.New(store).Server())
	t.Cleanup(server.Close)
	t.Cleanup(server.CloseClientConnections) // Close would wait for the upload of a host that has died
	url := fmt.Sprintf("s3://%s:%d/duet/clinic", lab.TargetIP, server.Listener.Addr().(*net.TCPAddr).Port)
	return hostcfg.Backup{URL: url, PlainHTTP: true, AccessKey: "duet", SecretKey: s3Secret}
}

func setBackup(ctx context.Context, t *testing.T, pair *pairlab.Pair, settings hostcfg.Backup) {
	t.Helper()
	patch, err := json.Marshal(map[string]any{"backup": settings})
	check(t, err)
	_, err = pair.API("a").ChangeSettings(ctx, patch, api.SettingsChange{})
	check(t, err)
}

// TestEverythingIsLost destroys the volume and both hosts. A new pair runs the VM from the
// destination alone.
func TestEverythingIsLost(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	key, recipient, err := backup.NewKey(time.Now())
	check(t, err)
	settings := startS3(t)
	settings.Encrypt = []string{recipient}
	ctx, old := startPair(t, pairlab.Config{HostConfig: patient})
	setBackup(ctx, t, old, settings)
	for i, host := range pairlab.Names { // the second backup after a failover, by the other host
		check(t, old.Keep(ctx, fmt.Sprint("patients", i)))
		if i > 0 {
			check(t, old.Kill("a"))
			until(ctx, t, old, host, "a failover", func(vm api.VM) bool { return vm.Live })
		}
		jobsOf(ctx, t, old)(old.API(host).BackUpVM(ctx, pairlab.Guest, api.BackupRequest{}))
	}
	check(t, old.Keep(ctx, "lost"), old.Close())

	ctx, pair := startHosts(t, pairlab.Config{HostConfig: patient})
	done, b := jobsOf(ctx, t, pair), pair.API("b")
	check(t, awaitSession(ctx, pair), b.Delete(ctx, pairlab.Guest)) // the lab's own VM
	setBackup(ctx, t, pair, settings)
	list, err := b.VMBackups(ctx, "")
	if check(t, err); len(list.Backups) != 2 || list.Backups[1].Parent != list.Backups[0].ID || !list.Backups[1].Encrypted {
		t.Fatalf("the destination has %+v", list.Backups)
	}
	done(b.VerifyBackups(ctx, api.VerifyRequest{}))
	if _, err := b.RestoreVM(ctx, api.RestoreRequest{VM: pairlab.Guest}); refusalReason(err) != api.ReasonKeyNeeded {
		t.Errorf("a restore without the key: %v", err)
	}
	done(b.RestoreVM(ctx, api.RestoreRequest{VM: pairlab.Guest, Key: key}))
	serves(ctx, t, pair, "patients1")
	stopGuest(ctx, t, pair)
	done(b.RestoreVM(ctx, api.RestoreRequest{VM: pairlab.Guest, Key: key, Backup: list.Backups[0].ID, Replace: true}))
	serves(ctx, t, pair, "patients0")
	for _, host := range pairlab.Names {
		log, err := os.ReadFile(pair.Host(host).ProgramsLog())
		if check(t, err); strings.Contains(string(log), s3Secret) || strings.Contains(string(log), "AGE-SECRET-KEY") {
			t.Errorf("the log of host %s has a secret", host)
		}
	}
}

// TestRestoreFromFolder backs a stopped VM up into a folder, and restores it in its own place. An
// upload that breaks off leaves the VM and the volume as they were.
func TestRestoreFromFolder(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{HostConfig: patient})
	a, folder := pair.API("a"), backup.Folder(t.TempDir())
	check(t, pair.Keep(ctx, "saved"))
	stopGuest(ctx, t, pair)
	m, err := backup.Write(ctx, folder, pairlab.Guest, func(ctx context.Context, mark string) (stream.Source, error) {
		return a.ReadVM(ctx, pairlab.Guest, mark, 0)
	}, backup.Options{})
	if check(t, err); m.Consistency != stream.Stopped {
		t.Errorf("the backup of a stopped VM is %s", m.Consistency)
	}
	serves(ctx, t, pair, "saved")
	check(t, pair.Keep(ctx, "newer"))
	free := freeBytes(ctx, t, pair)
	for _, want := range []string{"newer", "saved"} {
		stopGuest(ctx, t, pair)
		from, err := backup.Open(ctx, folder, pairlab.Guest, "", nil)
		check(t, err)
		broken := want == "newer"
		if broken {
			from = &breaking{Source: from, runs: 2}
		}
		if _, err = a.WriteVM(ctx, pairlab.Guest, true, from); (err != nil) != broken || broken && !strings.Contains(err.Error(), "unplugged") {
			t.Errorf("a restore that is broken (%v): %v", broken, err)
		}
		check(t, from.Close())
		if serves(ctx, t, pair, want); freeBytes(ctx, t, pair) != free {
			t.Errorf("%d bytes are free, and %d were", freeBytes(ctx, t, pair), free)
		}
	}
	events, err := a.EventsSince(ctx, time.Time{}, pairlab.Guest)
	if check(t, err); !slices.ContainsFunc(events, func(e api.Event) bool { return e.Reason == api.ReasonJobFailed }) {
		t.Error("no event reports the restore that has failed")
	}
}

func freeBytes(ctx context.Context, t *testing.T, pair *pairlab.Pair) (free uint64) {
	t.Helper()
	check(t, pair.OnVolume(ctx, func(v *volume.Volume) error {
		h, err := volume.Inspect(ctx, v.Blocks())
		if err == nil {
			free = h.Free
		}
		return err
	}))
	return free
}

// breaking is a source that fails after some runs.
type breaking struct {
	stream.Source
	runs int
}

func (b *breaking) Next(ctx context.Context) (stream.Run, error) {
	if b.runs--; b.runs < 0 {
		return stream.Run{}, errors.New("the backup disk was unplugged")
	}
	return b.Source.Next(ctx)
}
