package lio

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	"github.com/duet-ft/duet/hvd/boot/ext4"
	"github.com/ulikunitz/xz"
)

const (
	// maxFile is the largest file that is read from the guest's disk, in bytes.
	maxFile = 64 << 20
	// modulesDir is where Debian keeps modules, a directory for each kernel.
	modulesDir = "/usr/lib/modules"
	// packed is how the names of modules end in Debian's newer kernels. These are unpacked here.
	packed = ".xz"
)

// needed are the modules that the target's machine can't do without; each brings along what it depends on.
var needed = []string{"virtio_pci", "virtio_blk", "virtio_net", "loop", "target_core_file", "target_core_iblock", "iscsi_target_mod"}

// kernel is a distribution's kernel with the modules that are needed.
type kernel struct {
	vmlinuz []byte
	modules map[string][]byte // by file name
	order   []string          // in which they can be loaded
}

// readKernel takes the kernel from a guest's disk image: the first one whose release begins like that.
func readKernel(image, release string) (*kernel, error) {
	f, err := os.Open(image)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	fs, err := ext4.Open(f, info.Size())
	if err != nil {
		return nil, err
	}
	entries, err := fs.ReadDir(modulesDir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if vmlinuz := "/boot/vmlinuz-" + e.Name; strings.HasPrefix(e.Name, release) && fs.Exists(vmlinuz) {
			k := &kernel{modules: map[string][]byte{}}
			if k.vmlinuz, err = fs.ReadFile(vmlinuz, maxFile); err != nil {
				return nil, err
			}
			return k, k.readModules(fs, path.Join(modulesDir, e.Name))
		}
	}
	return nil, fmt.Errorf("%s has no kernel %s* with modules", image, release)
}

func (k *kernel) readModules(fs *ext4.FS, dir string) error {
	list, err := fs.ReadFile(dir+"/modules.dep", maxFile)
	if err != nil {
		return err
	}
	within, err := fs.ReadFile(dir+"/modules.builtin", maxFile)
	if err != nil {
		return err
	}
	files, err := inOrder(string(list), string(within), needed)
	if err != nil {
		return err
	}
	for _, file := range files {
		name := path.Base(file)
		content, err := fs.ReadFile(path.Join(dir, file), maxFile)
		if err == nil && strings.HasSuffix(name, packed) {
			name = strings.TrimSuffix(name, packed)
			content, err = unpack(content)
		}
		if err != nil {
			return fmt.Errorf("module %s: %w", file, err)
		}
		k.modules[name] = content
		k.order = append(k.order, name)
	}
	return nil
}

func unpack(module []byte) ([]byte, error) {
	r, err := xz.NewReader(bytes.NewReader(module))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(r, maxFile))
}

// inOrder returns the files of modules and of all that they depend on, each behind those. A line of list, modules.dep(5), is
// "FILE: FILE...", and names what has to be loaded before, the last one first. Modules in the list within are part of the kernel itself.
func inOrder(list, within string, modules []string) (files []string, err error) {
	before := map[string][]string{}
	file := map[string]string{}
	for line := range strings.Lines(list) {
		name, rest, _ := strings.Cut(line, ":")
		before[name] = strings.Fields(rest)
		file[moduleName(name)] = name
	}
	builtin := map[string]bool{}
	for name := range strings.Lines(within) {
		builtin[moduleName(strings.TrimSpace(name))] = true
	}
	done := map[string]bool{}
	add := func(name string) {
		if !done[name] {
			done[name] = true
			files = append(files, name)
		}
	}
	for _, m := range modules {
		if builtin[m] {
			continue
		}
		name := file[m]
		if name == "" {
			return nil, fmt.Errorf("the guest's kernel has no module %s", m)
		}
		for i := len(before[name]) - 1; i >= 0; i-- {
			add(before[name][i])
		}
		add(name)
	}
	return files, nil
}

func moduleName(file string) string {
	return strings.TrimSuffix(strings.TrimSuffix(path.Base(file), packed), ".ko")
}
