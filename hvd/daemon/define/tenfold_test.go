package define

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
	"github.com/duet-ft/duet/hvd/volume"
)

func TestTenfold(t *testing.T) {
	def := volume.Definition{Name: "db", MemoryMiB: 2048, Disks: []volume.DiskDef{{Name: "root", SizeBytes: 1 << 30}}}
	tenfold.Check(t, "lines of user data", 200, func(n int) tenfold.Parse {
		patch := []byte(`{"cloud_init": {"user_data": "#cloud-config\n` + tenfold.Lines(n, `k%d: 1\n`) + `"}}`)
		return func() (int, error) {
			next, err := Merge(def, patch)
			if err != nil {
				return 0, err
			}
			return strings.Count(next.CloudInit.UserData, ":"), nil
		}
	})
}
