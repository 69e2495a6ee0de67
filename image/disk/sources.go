package disk

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/duet-ft/duet/image/inputs"
)

// CopySources copies a module without its docs and dot-files, for a test to build from.
func CopySources(to, from string) error {
	files, err := inputs.Tree(from)
	if err != nil {
		return err
	}
	for _, name := range files {
		if inputs.IsDoc(name) || name[0] == '.' {
			continue
		}
		content, err := os.ReadFile(filepath.Join(from, name))
		if err != nil {
			return err
		}
		path := filepath.Join(to, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o644)); err != nil {
			return err
		}
	}
	return nil
}
