package disk

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/duet-ft/duet/image/inputs"
)

// CopySources copies a module without its docs, so that a test can build something else from it.
func CopySources(to, from string) error {
	files, err := inputs.Tree(from)
	if err != nil {
		return err
	}
	for _, name := range slices.DeleteFunc(files, inputs.IsDoc) {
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
