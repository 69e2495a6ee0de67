package remote

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/crypto/ssh"
)

// HostKeyError says that the server's key isn't pinned. No credentials were sent.
type HostKeyError struct {
	Key     ssh.PublicKey // the server's
	Changed bool          // another one is pinned
}

func (e *HostKeyError) Error() string {
	seen := ssh.FingerprintSHA256(e.Key)
	if e.Changed {
		return fmt.Sprintf("the server's host key has changed to %s (%s): if that is expected, set backup.host_key to it",
			seen, e.Key.Type())
	}
	return fmt.Sprintf("the server's host key is %s (%s): check that on the server, and set backup.host_key to it",
		seen, e.Key.Type())
}

// login is how to reach an SSH server.
type login struct {
	address, user string
	auth          []ssh.AuthMethod
	pinned        []string // words, among them keys in base64 and fingerprints
}

func newLogin(address, user string, c Config) (*login, error) {
	l := &login{address: address, user: user, pinned: strings.Fields(c.HostKey)}
	if user == "" {
		return nil, errors.New("backup.url names no user: write sftp://user@host/path")
	}
	if c.SSHKey != "" {
		signer, err := ssh.ParsePrivateKey([]byte(c.SSHKey))
		if err != nil {
			return nil, errors.New("backup.ssh_key is not a private key without a passphrase")
		}
		l.auth = append(l.auth, ssh.PublicKeys(signer))
	}
	if c.Password != "" {
		// Many servers ask for the password through PAM only.
		prompt := func(_, _ string, questions []string, _ []bool) ([]string, error) {
			return slices.Repeat([]string{c.Password}, len(questions)), nil
		}
		l.auth = append(l.auth, ssh.Password(c.Password), ssh.KeyboardInteractive(prompt))
	}
	return l, nil
}

// keyKinds are the algorithms of the kinds of host keys, in OpenSSH's order of preference.
var keyKinds = [][]string{
	{ssh.KeyAlgoED25519},
	{ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521},
	{ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256},
}

// connect logs in. A server has several keys and shows one, and a fingerprint doesn't say which
// is pinned: so each kind is asked for before the key counts as changed.
func (l *login) connect(ctx context.Context) (*ssh.Client, net.Conn, error) {
	var first *HostKeyError
	for i := range keyKinds {
		client, conn, trusted, err := l.try(ctx, slices.Concat(keyKinds[i:]...))
		unknown, ok := errors.AsType[*HostKeyError](err)
		switch {
		case trusted || ctx.Err() != nil || !ok && first == nil:
			return client, conn, err
		case first == nil:
			first = unknown
		}
		if !first.Changed {
			break
		}
	}
	return nil, nil, first
}

func (l *login) try(ctx context.Context, algorithms []string) (_ *ssh.Client, _ net.Conn, trusted bool, _ error) {
	conn, err := (&net.Dialer{Timeout: dialLimit}).DialContext(ctx, "tcp", l.address)
	if err != nil {
		return nil, nil, false, outage(err)
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var seen atomic.Bool // the callback runs again with each key exchange
	check := func(_ string, _ net.Addr, key ssh.PublicKey) error {
		if !slices.Contains(l.pinned, ssh.FingerprintSHA256(key)) &&
			!slices.Contains(l.pinned, base64.StdEncoding.EncodeToString(key.Marshal())) {
			return &HostKeyError{Key: key, Changed: len(l.pinned) > 0}
		}
		seen.Store(true)
		return nil
	}
	c, channels, requests, err := ssh.NewClientConn(conn, l.address, &ssh.ClientConfig{
		User: l.user, Auth: l.auth, HostKeyCallback: check, HostKeyAlgorithms: algorithms,
	})
	if err != nil {
		conn.Close()
		_, unpinned := errors.AsType[*HostKeyError](err)
		_, broken := errors.AsType[net.Error](err)
		switch {
		case unpinned:
		case broken || errors.Is(err, io.EOF) || !seen.Load():
			err = outage(err)
		default: // which isn't repeated, as servers ban those who do
			err = fmt.Errorf("the login as %s failed: check backup.password or backup.ssh_key (%w)", l.user, err)
		}
		return nil, nil, seen.Load(), err
	}
	return ssh.NewClient(c, channels, requests), conn, true, nil
}
