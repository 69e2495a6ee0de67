package main

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/renameio/v2"

	"github.com/duet-ft/duet/appliance/system"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
)

const (
	passwordFile = "gokr-pw.txt" // appliance/door and hvd read it
	machineFile  = "machine-id"  // for gokrazy's heartbeat, which looks here first, too
	// passwordLetters is how many letters of 5 bits a password has.
	passwordLetters = 16
	// fallbackName is a host's name when it can have no key.
	fallbackName = "duet"
)

// forget empties /perm if the host that it was has moved to another disk: two hosts can't have one name and key.
func forget(dir string, say func(string)) error {
	mark := filepath.Join(dir, system.Moved)
	to, err := os.ReadFile(mark)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() != system.Moved { // the last one to go, so that a power cut leaves no half of a host
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	if err != nil {
		return err
	}
	say("the host that ran from this disk has moved to " + strings.TrimSpace(string(to)) + ": this is a new one")
	return os.Remove(mark)
}

// identity makes what is missing of a host's identity in dir, and returns the host's name. What is there is never
// replaced: the peer has pinned the key, and the operator knows the password. show is told what is secret.
func identity(dir string, say, show func(string)) (name string) {
	password := strings.ToLower(rand.Text()[:passwordLetters])
	if made, err := ensure(filepath.Join(dir, passwordFile), password); err != nil {
		say(fmt.Sprintf("no password, so no web page: %v", err))
	} else if made {
		show("web page: user gokrazy, password " + password)
	}
	machine := make([]byte, 16)
	rand.Read(machine)
	if _, err := ensure(filepath.Join(dir, machineFile), hex.EncodeToString(machine)); err != nil {
		say(fmt.Sprintf("no machine ID: %v", err))
	}
	name = fallbackName
	for _, file := range []string{hostkey.DefaultPath, hostkey.DefaultToken} {
		if path := filepath.Join(dir, "duet", filepath.Base(file)); damaged(path) {
			say(fmt.Sprintf("%s is damaged and kept as %s.damaged; the host gets a new one, and must be paired again if it was its key", path, path))
			if err := os.Rename(path, path+".damaged"); err != nil {
				say(err.Error())
			}
		}
	}
	key, made, err := hostkey.LoadOrMake(filepath.Join(dir, "duet", filepath.Base(hostkey.DefaultPath)))
	if err != nil {
		say(fmt.Sprintf("no key: %v", err))
	} else {
		public, _ := key.Public().(ed25519.PublicKey)
		name = hostkey.Name(public)
		if made {
			say(fmt.Sprintf("new host key %x", []byte(public)))
		}
	}
	cfg, err := hostcfg.Load(filepath.Join(dir, "duet", filepath.Base(hostcfg.DefaultPath)))
	if err == nil && cfg.Name != "" { // netcfg and hvd tell what is wrong with a bad file
		name = cfg.Name
	}
	return name
}

// damaged reports whether a file that should be a line of text is nothing of the kind: empty, or not text, as file systems leave
// them. What is text may be a newer release's.
func damaged(path string) bool {
	b, err := os.ReadFile(path)
	text := strings.TrimSpace(string(b))
	return err == nil && (text == "" || strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r >= 0x7f }))
}

// ensure makes a file of one line unless there is one, and tells whether it did.
func ensure(path, line string) (made bool, err error) {
	old, err := os.ReadFile(path)
	if err == nil && strings.TrimSpace(string(old)) != "" {
		return false, nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	return true, renameio.WriteFile(path, []byte(line+"\n"), 0o600, renameio.IgnoreUmask())
}
