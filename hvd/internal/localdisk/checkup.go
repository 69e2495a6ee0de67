package localdisk

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
)

// healthLasts limits how often a disk is asked, since a SATA disk drains its queue to answer.
const healthLasts = 30 * time.Second

// checkup asks a disk for its size and health. It is apart from the probe, so that a disk which
// is slow to answer isn't taken for unreadable, and one that is slow to read keeps its warning.
type checkup struct {
	task
	disk string // changes when the disk is replaced
	// The last verdict stays while the disk gives no new one, so that its alert doesn't flap.
	before, after verdict
}

type verdict struct {
	health string
	asked  time.Time
}

// checkups has the latest checkup of each device.
var checkups = struct {
	sync.Mutex
	of map[string]*checkup
}{of: map[string]*checkup{}}

// checkup starts one, unless one is under way.
func (h Host) checkup(d api.LocalDisk) *checkup {
	dir := h.dirOf(d)
	c := &checkup{disk: read(dir, "diskseq")}
	checkups.Lock()
	defer checkups.Unlock()
	if last := checkups.of[d.Device]; last != nil && last.disk == c.disk {
		if !last.finished() {
			return last
		}
		c.before, c.after = last.after, last.after
	}
	checkups.of[d.Device] = c
	c.task = start(func() { c.run(d, dir) })
	return c
}

func (c *checkup) health() string {
	if c.wait() {
		return c.after.health
	}
	return c.before.health
}

func (c *checkup) run(d api.LocalDisk, dir string) {
	name := filepath.Base(dir)
	isSCSI := strings.HasPrefix(name, "sd")
	// USB sticks and bridges may hang on a command that they don't know.
	if path, _ := os.Readlink(dir); strings.Contains(path, "/usb") || !isSCSI && !strings.HasPrefix(name, "nvme") {
		return
	}
	fd, err := unix.Open(d.Device, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	// Linux follows an NVMe or virtio disk's notice of a new size, but only logs a SCSI disk's. A
	// rescan freezes the disk's queue, so it isn't done on the off chance.
	if isSCSI && scsiBytes(fd) > d.Bytes {
		_ = os.WriteFile(dir+"/device/rescan", []byte("1"), 0) // The next List tries again.
	}
	if time.Since(c.after.asked) < healthLasts {
		return
	}
	c.after.asked = time.Now()
	if health, ok := askHealth(fd, isSCSI, read(dir, "device/vendor")); ok {
		c.after.health = health
	}
}

func askHealth(fd int, isSCSI bool, vendor string) (string, bool) {
	switch {
	case !isSCSI:
		return nvmeHealth(nvmeHealthLog(fd))
	case vendor == "ATA": // SAT prescribes this name, so it holds behind SAS controllers too.
		_, sense := scsi(fd, smartReturnStatus, 0)
		return ataHealth(sense)
	}
	log, _ := scsi(fd, readExceptions, 64)
	return scsiHealth(log)
}
