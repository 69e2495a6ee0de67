package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"filippo.io/age"
	"github.com/duet-ft/duet/hvd/backup"
)

// makeKey writes a new key file, and prints its public key.
func makeKey(_ context.Context, e env) error {
	text, recipient, err := backup.NewKey(time.Now())
	if err != nil {
		return err
	}
	path := e.args[0]
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	e.note("keep %s safe, and away from the pair: without it, what is encrypted to this public key can't be restored", path)
	return e.say("%s", recipient)
}

// readKey returns the text and the keys of a key file; for no path, none.
func readKey(path string) (text string, keys backup.Keys, err error) {
	if path == "" {
		return "", nil, nil
	}
	if _, err := backup.ParseKeys(path); err == nil { // an error of the file system would quote it
		return "", nil, errors.New("--key takes the key's file, not the key itself")
	}
	if text, err = readText(path); err != nil {
		return "", nil, err
	}
	if keys, err = backup.ParseKeys(text); err != nil {
		return "", nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, keys, nil
}

// ageRecipients reads lists of age recipients, or the files that they name. A key file gives its
// public keys, so that the secret ones stay on this computer.
func ageRecipients(lists ...string) (backup.Recipients, error) {
	var texts []string
	for _, text := range lists {
		if path, named := strings.CutPrefix(text, "@"); named || isFile(path) {
			var err error
			if text, err = readText(path); err != nil {
				return nil, err
			}
		}
		keys, _ := backup.ParseKeys(text) // if there are none, these are recipients
		if len(keys) == 0 {
			texts = append(texts, text)
		}
		for _, key := range keys {
			if key, ok := key.(*age.X25519Identity); ok {
				texts = append(texts, key.Recipient().String())
			}
		}
	}
	list, err := backup.ParseRecipients(texts...)
	if err != nil {
		return nil, fmt.Errorf("%w; duet backup key FILE makes one", err)
	}
	return list, nil
}

// encryptSetting returns the value of backup.encrypt for what the user has typed.
func encryptSetting(text string) (string, error) {
	list, err := ageRecipients(text)
	var words []string
	for _, r := range list {
		words = append(words, r.String())
	}
	return strings.Join(words, ","), err
}
