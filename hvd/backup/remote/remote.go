// Package remote has the backup destinations that are reached over the network: SFTP and S3.
//
// # Place
//
// They implement hvd/backup's Destination for the daemon and the CLI. Credentials come from Config
// alone, never from the environment or a metadata service, and appear in no error.
//
// # Time limits
//
// Each call ends with its context, and after callLimit. Calls that may make the server work through
// gigabytes (SFTP's fsync and remove, the end of an upload) and S3's parts get five times as long.
// Once a destination is open, a call that fails for the network is repeated for up to Patience.
package remote

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"
	"unicode"

	"github.com/duet-ft/duet/hvd/backup"
)

const (
	// Patience is how long an open destination may be unreachable.
	Patience  = time.Hour
	callLimit = 2 * time.Minute
	dialLimit = 20 * time.Second
	// maxEntries bounds a folder's listing.
	maxEntries = 100_000
)

// Config says where a destination is. The fields are the settings below "backup.".
type Config struct {
	// URL is sftp://user@host[:port]/path, where /~/path is below the user's home, or
	// s3://host[:port]/bucket[/prefix].
	URL string

	Password string
	SSHKey   string // a private key without a passphrase
	// HostKey has a line for each key that the server may have: "TYPE BASE64" or "SHA256:...".
	HostKey string

	AccessKey, SecretKey string
	Region               string // empty: the server is asked
	PlainHTTP            bool
	CA                   string // PEM of authorities beside the system's
}

// Open connects to a destination and logs in. ctx bounds only that. Each job should open its own:
// giving up an SFTP call closes the connection, which the next call opens again.
func Open(ctx context.Context, c Config) (backup.Destination, error) {
	return open(ctx, c, callLimit, Patience)
}

func open(ctx context.Context, c Config, limit, patience time.Duration) (backup.Destination, error) {
	u, err := url.Parse(c.URL)
	switch {
	case err != nil || u.Hostname() == "":
	case u.Scheme == "sftp":
		return openSFTP(ctx, u, c, limit, patience)
	case u.Scheme == "s3":
		return openS3(ctx, u, c, limit, patience)
	}
	return nil, errors.New("backup.url must be sftp://user@host/path or s3://host/bucket/prefix")
}

// limited returns a context for one call. It has no deadline, which a dial could report before the
// context has its cause.
func limited(ctx context.Context, limit time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(limit, func() { cancel(fmt.Errorf("no answer within %v", limit)) })
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// failure is an error of a server, whose text is made one line of bounded length.
type failure struct {
	where string
	err   error
}

func (f *failure) Unwrap() error { return f.err }

func (f *failure) Error() string {
	text := f.err.Error()
	return f.where + ": " + strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text[:min(len(text), 500)])
}

var errTooMany = fmt.Errorf("a folder has more than %d entries", maxEntries)
