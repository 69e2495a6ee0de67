package needs

import (
	"testing"
)

func TestCheck(t *testing.T) {
	good := Facts{Root: true, Apt: true, MemoryMiB: 4000, WantMiB: 3000, BuildsGuest: true}
	for name, c := range map[string]struct {
		change func(*Facts)
		want   string
	}{
		"all is well":                     {func(*Facts) {}, ""},
		"root gets packages installed":    {func(f *Facts) { f.Missing = []string{"ovmf"} }, ""},
		"no root":                         {func(f *Facts) { f.Root, f.SubIDs, f.Namespaces = false, true, true }, ""},
		"no root and no guest to build":   {func(f *Facts) { f.Root, f.BuildsGuest = false, false }, ""},
		"no root and packages that miss":  {func(f *Facts) { f.Root, f.BuildsGuest, f.Missing = false, false, []string{"istgt", "ovmf"} }, "missing Debian packages; as root: apt-get install -y --no-install-recommends istgt ovmf"},
		"no range of users":               {func(f *Facts) { f.Root, f.Namespaces, f.User = false, true, "ann" }, "building the guest without root takes a range of users; as root: usermod --add-subuids 100000-165535 --add-subgids 100000-165535 ann"},
		"no user namespaces":              {func(f *Facts) { f.Root, f.SubIDs = false, true }, "building the guest takes root here: this system doesn't let users make user namespaces (sysctl user.max_user_namespaces, kernel.unprivileged_userns_clone)"},
		"another system":                  {func(f *Facts) { f.Apt, f.Missing = false, []string{"qemu-system-x86", "istgt"} }, "this needs Debian 12 or 13, or a system with these programs: qemu-system-x86_64 istgt"},
		"little memory":                   {func(f *Facts) { f.MemoryMiB = 2999 }, "3000 MiB of memory are needed and 2999 are available: end other programs"},
		"a full disk":                     {func(f *Facts) { f.Rooms = []Room{{"/a", "A", 1, 99, 100}, {"/b", "B", 2, 100, 100}} }, "100 MiB are needed and 99 are free where /a is: make room there, or name another place by A"},
		"a full disk without a choice":    {func(f *Facts) { f.Rooms = []Room{{"/a", "", 1, 99, 100}} }, "100 MiB are needed and 99 are free where /a is: make room there"},
		"two directories on a small disk": {func(f *Facts) { f.Rooms = []Room{{"/a", "A", 1, 150, 100}, {"/b", "B", 1, 150, 100}} }, "200 MiB are needed and 150 are free where /a is: make room there, or name another place by A, B"},
		"two reasons":                     {func(f *Facts) { f.MemoryMiB, f.Apt, f.Missing = 1, false, []string{"qemu-system-x86", "istgt"} }, "this needs Debian 12 or 13, or a system with these programs: qemu-system-x86_64 istgt; 3000 MiB of memory are needed and 1 are available: end other programs"},
	} {
		t.Run(name, func(t *testing.T) {
			f := good
			c.change(&f)
			got := ""
			if err := Check(f); err != nil {
				got = err.Error()
			}
			if got != c.want {
				t.Errorf("got  %q\nwant %q", got, c.want)
			}
		})
	}
}
