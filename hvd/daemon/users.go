package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/durable"
)

// loadUsers reads the file of users, which is beside the host's key. If that can't be done, log is told, and only the host's own
// token and password let anybody in.
func loadUsers(keyPath string, log func(line string)) *login.Users {
	path := filepath.Join(filepath.Dir(keyPath), "users.json")
	file, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	users, damage := login.NewUsers(file, func(file []byte) error { return durable.WriteFile(path, file) })
	if err = errors.Join(err, damage); err != nil {
		log(fmt.Sprintf("no user can log in, because %s can't be read: %v; they come back from the partner, or add them again: duet user add", path, err))
	}
	accounts := filepath.Join(filepath.Dir(keyPath), "accounts.json")
	if file, err = os.ReadFile(accounts); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	damage = users.LoadAccounts(file, func(file []byte) error { return durable.WriteFile(accounts, file) })
	if err = errors.Join(err, damage); err != nil {
		log(fmt.Sprintf("%s: %v; users' passwords come back from the partner, or set them again: duet user password", accounts, err))
	}
	return users
}
