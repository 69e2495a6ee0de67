// Package users stores a host's users and its audit log, keeps the users the same on both hosts,
// and merges both hosts' audit logs. Package login authenticates them.
package users

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/duet-ft/duet/hvd/daemon/internal/users/audit"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/durable"
)

// Store is the part that outlives a restart of the daemon for new settings, so that such a restart
// logs nobody out.
type Store struct {
	Users    *login.Users
	Sessions *login.Door
	Audit    *audit.Log
}

// Open loads the users in dir, and opens the audit log in auditDir. If the users can't be read,
// only the host's own token and password are accepted.
func Open(dir, auditDir string, password func() string, log func(line string)) *Store {
	path := filepath.Join(dir, "users.json")
	file, err := read(path)
	users, damage := login.NewUsers(file, func(file []byte) error { return durable.WriteFile(path, file) })
	if err = errors.Join(err, damage); err != nil {
		log(fmt.Sprintf("no user can log in, because %s can't be read: %v; they come back from the partner, or add them again: duet user add", path, err))
	}
	accounts := filepath.Join(dir, "accounts.json")
	file, err = read(accounts)
	damage = users.LoadAccounts(file, func(file []byte) error { return durable.WriteFile(accounts, file) })
	if err = errors.Join(err, damage); err != nil {
		log(fmt.Sprintf("%s: %v; users' passwords come back from the partner, or set them again: duet user password", accounts, err))
	}
	sessions := login.New(password)
	sessions.Users = users
	return &Store{users, sessions, audit.Open(auditDir, log)}
}

// read treats a missing file as an empty one.
func read(path string) ([]byte, error) {
	file, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return file, err
}
