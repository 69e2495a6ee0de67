package daemon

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

const (
	// DefaultPassword is where a host keeps the password of its pages. appliance/init makes it at the first boot.
	DefaultPassword = "/perm/gokr-pw.txt"
	// DefaultCertificates is where a certificate for the host's pages is, if somebody gave it one. appliance/init puts it there.
	DefaultCertificates = "/etc/ssl"
	// maxPassword bounds what is read of it, in bytes.
	maxPassword = 1 << 10
)

// identity is who this host is, to other hosts and to people.
type identity struct {
	name         string
	key          ed25519.PrivateKey
	keyPath      string
	keyProblem   string          // one line, or empty
	cert         tls.Certificate // of the key
	passwordPath string
	// changeable are the credentials as of the last change of the settings.
	changeable atomic.Pointer[credentials]
}

// credentials are the part of a host's identity that users can change.
type credentials struct {
	browsers tls.Certificate // the certificate for browsers
	shown    string          // its SHA-256, as they show it
	token    string          // empty: the API is a local one
}

func (id *identity) credentials() *credentials { return id.changeable.Load() }

// identify finds or makes what a host with a key is known by. log is told what people may want to
// know of that.
func (id *identity) identify(o Options, cfg *hostcfg.Config, log func(line string)) (err error) {
	id.passwordPath, id.name = o.Password, cmp.Or(cfg.Name, hostkey.Name(id.publicKey()))
	if id.cert, err = hostkey.Certificate(id.key); err != nil {
		return err
	}
	return id.loadCredentials(o, cfg, log)
}

// loadCredentials takes the token and the certificate that the owner gave the host, or else its
// own.
func (id *identity) loadCredentials(o Options, cfg *hostcfg.Config, log func(line string)) (err error) {
	c := credentials{token: cfg.Token}
	if c.token == "" && id.keyProblem == "" {
		c.token = ownToken(o, log)
	}
	if c.browsers, err = hostkey.GivenCertificate(o.files().Certificates, o.Certificates); err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			log("the certificate for the page can't be used, so browsers get the host's own: " + err.Error())
		}
		if c.browsers, err = hostkey.BrowserCertificate(id.key); err != nil {
			return err
		}
	}
	sum := sha256.Sum256(c.browsers.Certificate[0])
	c.shown = hex.EncodeToString(sum[:])
	id.changeable.Store(&c)
	return nil
}

// ownToken finds or makes the token of a host whose host.json has none; "" if it can't.
func ownToken(o Options, log func(line string)) string {
	token, err := hostkey.LoadOrMakeToken(o.Token)
	if err != nil {
		log("no token of its own: " + err.Error())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a full disk: one that is on the screen until the next boot
		token, err = hostkey.LoadOrMakeToken(filepath.Join(o.RunDir, "token"))
	}
	if err != nil {
		return ""
	}
	return token
}

// loadKey finds or makes the host's key.
func (id *identity) loadKey(o Options, log func(line string)) {
	var err error
	var made bool
	id.keyPath = o.Key
	if id.key, made, err = hostkey.LoadOrMake(id.keyPath); err == nil {
		if made {
			log("made a host key: " + id.keyPath)
		}
		return
	}
	id.keyProblem = "host key: " + api.OneLine(err.Error()) + "; using one that doesn't last"
	id.keyPath = filepath.Join(o.RunDir, "host.key")
	if id.key, _, err = hostkey.LoadOrMake(id.keyPath); err != nil {
		id.keyProblem += " (" + api.OneLine(err.Error()) + ")"
		id.key = hostkey.New()
	}
}

func (id *identity) publicKey() ed25519.PublicKey { return id.key.Public().(ed25519.PublicKey) }

// password is what people log in with at the page; empty if there is none or it can't be read. The file is read each time:
// a password that was changed counts at once.
func (id *identity) password() string { return readPassword(id.passwordPath) }

func readPassword(path string) string {
	f, err := os.Open(path)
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
