// Package system has what a host is apart from its VMs: its key and credentials, whether it can run
// VMs, the state of the programs beside the daemon, and the daemon's heartbeat for the watchdog.
package system

import (
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
)

// maxPassword bounds how much of the password file is read, in bytes.
const maxPassword = 1 << 10

// Files are the paths of a host's identity.
type Files struct {
	Key, Token, Password string
	// Certificates are the directories that may have a certificate for the web UI: the one that the
	// API writes to, and the one from the boot.
	Certificates [2]string
	// RunDir takes a key or a token that can't be stored on the disk.
	RunDir string
}

// Identity is what a host is known by, to its partner and to users.
type Identity struct {
	Name        string
	Key         ed25519.PrivateKey
	KeyPath     string
	KeyProblem  string          // why the key doesn't survive a reboot, or empty
	Certificate tls.Certificate // of the key

	files       Files
	log         func(line string)
	credentials atomic.Pointer[Credentials]
}

// Credentials are the part of an Identity that users can change.
type Credentials struct {
	Browsers tls.Certificate // the certificate for browsers
	SHA256   string          // its fingerprint, as browsers show it
	Token    string          // empty if the API is served only to this host
}

// LoadKey returns an identity with the host's key, which it creates if there is none. A host that
// can't store a key gets a temporary one. Identify completes the identity.
func LoadKey(files Files, log func(line string)) *Identity {
	id := &Identity{KeyPath: files.Key, files: files, log: log}
	key, made, err := hostkey.LoadOrMake(id.KeyPath)
	if made && err == nil {
		log("made a host key: " + id.KeyPath)
	}
	if err != nil {
		id.KeyProblem = "host key: " + api.OneLine(err.Error()) + "; using one that doesn't last"
		id.KeyPath = filepath.Join(files.RunDir, "host.key")
		key, _, err = hostkey.LoadOrMake(id.KeyPath)
	}
	if err != nil {
		id.KeyProblem += " (" + api.OneLine(err.Error()) + ")"
		key = hostkey.New()
	}
	id.Key = key
	return id
}

// Identify sets the name and the credentials. A host without a name gets one from its key.
func (id *Identity) Identify(cfg *hostcfg.Config) (err error) {
	id.Name = cmp.Or(cfg.Name, hostkey.Name(id.PublicKey()))
	if id.Certificate, err = hostkey.Certificate(id.Key); err != nil {
		return err
	}
	return id.LoadCredentials(cfg)
}

// LoadCredentials uses the token and certificate that the owner has set, or else the host's own.
func (id *Identity) LoadCredentials(cfg *hostcfg.Config) (err error) {
	c := Credentials{Token: cfg.Token}
	if c.Token == "" && id.KeyProblem == "" {
		c.Token = id.ownToken()
	}
	if c.Browsers, err = hostkey.GivenCertificate(id.files.Certificates[:]...); err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			id.log("the certificate for the page can't be used, so browsers get the host's own: " + err.Error())
		}
		if c.Browsers, err = hostkey.BrowserCertificate(id.Key); err != nil {
			return err
		}
	}
	sum := sha256.Sum256(c.Browsers.Certificate[0])
	c.SHA256 = hex.EncodeToString(sum[:])
	id.credentials.Store(&c)
	return nil
}

// ownToken loads or creates the token of a host whose host.json has none. It returns "" on failure.
func (id *Identity) ownToken() string {
	token, err := hostkey.LoadOrMakeToken(id.files.Token)
	if err != nil {
		id.log("no token of its own: " + err.Error())
	}
	// If the disk is full, the console shows a token that lasts until the next boot.
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		token, err = hostkey.LoadOrMakeToken(filepath.Join(id.files.RunDir, "token"))
	}
	if err != nil {
		return ""
	}
	return token
}

// Credentials returns those of the last change of the settings.
func (id *Identity) Credentials() *Credentials { return id.credentials.Load() }

// PublicKey returns the key that the partner and clients pin.
func (id *Identity) PublicKey() ed25519.PublicKey { return id.Key.Public().(ed25519.PublicKey) }

// Password returns the web UI's password, or "" if there is none. It reads the file each time, so
// that a new password counts at once.
func (id *Identity) Password() string {
	f, err := os.Open(id.files.Password)
	if err != nil {
		return ""
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxPassword))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}
