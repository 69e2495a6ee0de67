package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/duet-ft/duet/appliance/backup/seal"
	"github.com/duet-ft/duet/hvd/api"
)

// backUp writes what makes the host this host to a new file, encrypted.
func backUp(ctx context.Context, e env) error {
	limited, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	archive, err := e.client.Backup(limited)
	if err != nil {
		return err
	}
	path := e.args[0]
	// The file is made first: nobody types a passphrase in vain.
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	passphrase, err := e.passphrase(ctx, true)
	if err == nil {
		err = seal.Seal(f, passphrase, seal.Computer, archive)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	_, err = fmt.Fprintf(e.out, "%s has the host's name, keys, partner, volume and passwords; without the passphrase it is of no use to anybody\n", path)
	return err
}

// restore makes the host the one that a backup is of.
func restore(ctx context.Context, e env) error {
	f, err := os.Open(e.args[0])
	if err != nil {
		return err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, seal.Max+1))
	if err != nil {
		return err
	}
	if !seal.Sealed(b) {
		return fmt.Errorf("%s is no backup of a host", e.args[0])
	}
	passphrase, err := e.passphrase(ctx, false)
	if err != nil {
		return err
	}
	archive, err := seal.Open(b, passphrase)
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	a, err := e.client.Restore(limited, archive)
	if err != nil {
		return err
	}
	if a.Waits != "" {
		e.note("the restart waits while %s", a.Waits)
	}
	_, err = fmt.Fprintf(e.out, "the host restarts, and is then host %s, as it was at %s, with the token of that time. Don't start the old one again\n",
		api.OneLine(a.Host), a.At.Local().Format(time.DateTime))
	return err
}

// passphrase asks for one, twice if it is a new one. On a terminal it isn't shown; otherwise it is the input's first line.
func (e env) passphrase(ctx context.Context, fresh bool) (string, error) {
	ask := func(what string) (string, error) {
		line, err := e.readSecret(ctx, what)
		if err == nil && line == "" {
			err = errors.New("no passphrase was given")
		}
		return line, err
	}
	p, err := ask("passphrase: ")
	if err == nil && fresh {
		err = seal.Check(p)
	}
	switch {
	case err != nil:
		return "", err
	case !fresh || !terminal(e.in):
		return p, nil
	}
	again, err := ask("the same again: ")
	if err == nil && again != p {
		err = errors.New("these are two different passphrases")
	}
	return p, err
}
