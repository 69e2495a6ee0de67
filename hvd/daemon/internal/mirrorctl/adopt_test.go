package mirrorctl

import (
	"fmt"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/signature"
)

func TestChooseVolume(t *testing.T) {
	one, two := "1a"+strings.Repeat("0", 30), "1b"+strings.Repeat("0", 30)
	disk := func(host, volume string, replaced bool) api.LocalDisk {
		return api.LocalDisk{Host: host, Holds: signature.Mirror, Mirror: &api.MirrorLabel{Volume: volume, Replaced: replaced}}
	}
	a, b := disk("a", one, false), disk("b", one, false)
	for _, c := range []struct {
		list         []api.LocalDisk
		prefix, want string
	}{
		{[]api.LocalDisk{a, {Host: "a"}, b}, "", one + " <nil>"},
		{[]api.LocalDisk{a, a, b}, "", one + " <nil>"},
		{[]api.LocalDisk{a, disk("a", one, true)}, "", one + " <nil>"},
		{[]api.LocalDisk{disk("a", one, true)}, "", one + " <nil>"},
		{[]api.LocalDisk{a, b, disk("b", two, false)}, "1b", two + " <nil>"},
		{[]api.LocalDisk{a, b, disk("b", two, false)}, "1", "several mirrors"},
		{[]api.LocalDisk{a, b}, "2", "no disk holds a mirror with the ID"},
		{[]api.LocalDisk{a, a}, "", "host a has all disks"},
		{[]api.LocalDisk{a, {Host: "b", Holds: signature.Mirror}}, "", "host b has an older release"},
	} {
		id, err := chooseVolume(c.list, c.prefix)
		if got := fmt.Sprint(id, " ", err); !strings.Contains(got, c.want) {
			t.Errorf("%+v, %q: %s, want %s", c.list, c.prefix, got, c.want)
		}
	}
}
