package needs

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/duet-ft/duet/image/cache"
)

// ServerDir has the servers that image/guest has unpacked into the cache. Without a cache it is "".
func ServerDir() string {
	dir, err := cache.Dir()
	if err != nil {
		return ""
	}
	dir, _ = filepath.Abs(filepath.Join(dir, "bin"))
	return dir
}

// Path is PATH with ServerDir, and with the system programs that a user's shell leaves out.
func Path() string {
	dirs := []string{ServerDir(), os.Getenv("PATH"), "/usr/local/sbin:/usr/sbin:/sbin"}
	return strings.Join(slices.DeleteFunc(dirs, func(dir string) bool { return dir == "" }), ":")
}
