package boot

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/boot/loader"
	"github.com/duet-ft/duet/hvd/boot/lookup"
)

// configured returns what the guest's own boot loader would start, or nil if no configuration says so.
func configured(vols []volume) (*Image, error) {
	for i, v := range vols {
		for _, dir := range formats[v.kind].dirs {
			var failed error
			e, err := loader.Default(configFiles(v.fs, &failed, &vols[i].large), dir)
			if failed != nil {
				return nil, fmt.Errorf("%s: %w", v.name, failed)
			}
			if err != nil || e.Root() == "" {
				continue
			}
			if img, err := start(e, v, vols); img != nil || err != nil {
				return img, err
			}
		}
	}
	return nil, nil
}

// configFiles lets package loader read a file system. What can't be read because of the disk is noted in failed: nothing else is to be booted then.
// A file past its limit is noted in large: the guest may still start without it.
func configFiles(fs fileSystem, failed, large *error) loader.Files {
	note := func(err error) {
		switch {
		case errors.Is(err, lookup.ErrTooLarge):
			*large = err
		case err != nil && !errors.Is(err, lookup.ErrNotExist) && *failed == nil:
			*failed = err
		}
	}
	return loader.Files{
		Read: func(name string, limit int64) ([]byte, error) {
			b, err := fs.ReadFile(name, limit)
			note(err)
			return b, err
		},
		List: func(dir string) []string {
			list, err := fs.ReadDir(dir)
			note(err)
			names := make([]string, len(list))
			for i, e := range list {
				names[i] = e.Name
			}
			return names
		},
		Compare: compareVersions,
	}
}

// start reads what an entry of the configuration on v names: from the file system that the entry says, else from v, else from any that has it.
func start(e *loader.Entry, v volume, vols []volume) (*Image, error) {
	order := slices.Concat(slices.DeleteFunc(slices.Clone(vols), func(o volume) bool { return !strings.EqualFold(o.fs.UUID(), e.FS) }), []volume{v}, vols)
	for _, on := range order {
		img := &Image{Path: e.Kernel, Version: version(path.Base(e.Kernel)), Volume: on.name, Root: e.Root(), Args: arguments(e.Args), From: e.From + " of " + v.name}
		err := img.read(on, e.Initrd...)
		if errors.Is(err, lookup.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", on.name, err)
		}
		return img, nil
	}
	return nil, nil
}

// ours are the arguments that Duet gives every guest, or that have no meaning in one: the boot loader's are left out. A kernel for crash dumps
// would start without what Load does for the guest's own.
var ours = []string{
	"root", "console", "quiet", "splash", "rhgb", "earlyprintk", "earlycon", "clocksource", "tsc", "tsc_early_khz", "highres", "nohz",
	"random.trust_cpu", "random.trust_bootloader", "transparent_hugepage", "panic", "crashkernel", "initrd", "BOOT_IMAGE",
}

// arguments are those of a boot loader's that a guest gets, beside root=.
func arguments(list []string) string {
	var kept []string
	mode := "rw"
	for _, a := range list {
		name, _, _ := strings.Cut(a, "=")
		switch {
		case a == "ro" || a == "rw":
			mode = a
		case strings.Contains(a, " "): // as GRUB gives it to the kernel
			kept = append(kept, `"`+a+`"`)
		case a != "" && !slices.Contains(ours, name):
			kept = append(kept, a)
		}
	}
	return strings.Join(append([]string{mode}, kept...), " ")
}

// place says for people which kernel it is.
func (img *Image) place() string { return img.Path + " of " + img.Volume }

// Describe says for people which kernel it is, and where its arguments come from.
func (img *Image) Describe() string {
	if img.From == "" {
		return img.place()
	}
	return fmt.Sprintf("%s, as %s says, with %s %s", img.place(), img.From, img.Root, img.Args)
}
