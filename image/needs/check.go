package needs

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// installCommand comes before the names of packages.
const installCommand = "apt-get install -y --no-install-recommends "

// Facts are what is known of a computer.
type Facts struct {
	// Root tells whether the caller is root.
	Root bool
	// Apt tells whether there is apt-get.
	Apt bool
	// Missing are the names of wanted packages that aren't installed.
	Missing []string
	// SubIDs tells whether the user has ranges in /etc/subuid and /etc/subgid, Namespaces whether users may make user
	// namespaces, and User is the user's name. They matter only without root, and if a guest has to be built.
	SubIDs, Namespaces bool
	User               string
	BuildsGuest        bool
	// MemoryMiB is the memory that is available, and WantMiB what is needed.
	MemoryMiB, WantMiB int
	// Rooms are the directories that get large files.
	Rooms []Room
}

// Room is a directory and what is to get into it.
type Room struct {
	// Dir is the directory, and Setting the environment variable that names another one, if there is one.
	Dir, Setting string
	// Disk tells file systems apart: what goes to the same one adds up.
	Disk uint64
	// FreeMiB is what is free there, and WantMiB what is needed.
	FreeMiB, WantMiB int
}

// Check says in one line what to do before anything can begin; nil: nothing. Root gets missing packages installed, so
// that they are no reason there, unless there is no apt-get.
func Check(f Facts) error {
	var todo []string
	add := func(format string, args ...any) { todo = append(todo, fmt.Sprintf(format, args...)) }
	switch {
	case len(f.Missing) == 0:
	case !f.Apt:
		var lacks []string
		for _, pkg := range f.Missing {
			lacks = append(lacks, programOf(pkg))
		}
		add("this needs Debian 12 or 13, or a system with these programs: %s", strings.Join(lacks, " "))
	case !f.Root:
		add("missing Debian packages; as root: %s%s", installCommand, strings.Join(f.Missing, " "))
	}
	if !f.Root && f.BuildsGuest {
		if !f.SubIDs {
			add("building the guest without root takes a range of users; as root: usermod --add-subuids 100000-165535 --add-subgids 100000-165535 %s", f.User)
		}
		if !f.Namespaces {
			add("building the guest takes root here: this system doesn't let users make user namespaces (sysctl user.max_user_namespaces, kernel.unprivileged_userns_clone)")
		}
	}
	if f.MemoryMiB < f.WantMiB {
		add("%d MiB of memory are needed and %d are available: end other programs", f.WantMiB, f.MemoryMiB)
	}
	todo = append(todo, full(f.Rooms)...)
	if len(todo) == 0 {
		return nil
	}
	return errors.New(strings.Join(todo, "; "))
}

// full says of each file system that is too full what is to be done.
func full(rooms []Room) (todo []string) {
	var seen []uint64
	for _, r := range rooms {
		if slices.Contains(seen, r.Disk) {
			continue
		}
		seen = append(seen, r.Disk)
		want, settings := 0, []string{}
		for _, other := range rooms {
			if other.Disk == r.Disk {
				want += other.WantMiB
				if other.Setting != "" {
					settings = append(settings, other.Setting)
				}
			}
		}
		if r.FreeMiB < want {
			text := fmt.Sprintf("%d MiB are needed and %d are free where %s is: make room there", want, r.FreeMiB, r.Dir)
			if len(settings) > 0 {
				text += ", or name another place by " + strings.Join(settings, ", ")
			}
			todo = append(todo, text)
		}
	}
	return todo
}
