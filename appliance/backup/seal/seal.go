// Package seal encrypts a host's archive with a passphrase, and opens it again.
//
// # Place
//
// appliance/duet does so on the operator's computer, and appliance/backup for the host's page, as browsers lack what it takes. It
// imports nothing of ours.
//
// # Format
//
// age-encryption.org/v1 with scrypt: age -d FILE opens it as well.
package seal

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"
)

const (
	// Least is the length of the shortest passphrase, in bytes.
	Least = 12
	// Max bounds a sealed archive, in bytes: what a host takes, and the encryption's own.
	Max = 2 << 20
	// Computer and Host are how much work a try of a passphrase is, as a power of two: 256 MiB of memory and a second, or a
	// quarter of that where guests need the memory.
	Computer, Host = 18, 16
)

// Seal encrypts an archive. A passphrase that is too short is refused.
func Seal(w io.Writer, passphrase string, work int, archive []byte) error {
	if err := Check(passphrase); err != nil {
		return err
	}
	to, err := age.NewScryptRecipient(passphrase)
	if err != nil {
		return err
	}
	to.SetWorkFactor(work)
	out, err := age.Encrypt(w, to)
	if err != nil {
		return err
	}
	if _, err := out.Write(archive); err != nil {
		return err
	}
	return out.Close()
}

// Check says whether a passphrase will do.
func Check(passphrase string) error {
	if len(passphrase) < Least {
		return fmt.Errorf("a passphrase has at least %d letters: whoever finds the file may try as many as he likes", Least)
	}
	return nil
}

// Sealed says whether a file looks like a sealed one.
func Sealed(b []byte) bool { return bytes.HasPrefix(b, []byte("age-encryption.org/")) }

// Open returns the archive in a file of at most [Max] bytes. It takes no more memory than Seal does.
func Open(b []byte, passphrase string) ([]byte, error) {
	if len(b) > Max {
		return nil, fmt.Errorf("this is no backup of a host: it is larger than %d MiB", Max>>20)
	}
	from, err := age.NewScryptIdentity(passphrase)
	if err != nil {
		return nil, err
	}
	from.SetMaxWorkFactor(Computer)
	in, err := age.Decrypt(bytes.NewReader(b), from)
	var none *age.NoIdentityMatchError
	if errors.As(err, &none) {
		return nil, errors.New("the passphrase is wrong")
	}
	if err != nil {
		return nil, fmt.Errorf("the backup is damaged: %w", err)
	}
	archive, err := io.ReadAll(in)
	if err != nil {
		return nil, fmt.Errorf("the backup is damaged: %w", err)
	}
	return archive, nil
}
