package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// savedLogin is what duet login keeps of a pair, in duet/logins/NAME.json of the user's
// configuration folder. Each has a file of its own, so that commands for two pairs can't overwrite
// each other's changes. The file "default" beside them has the name of the chosen one.
type savedLogin struct {
	Name  string    `json:"-"`
	User  string    `json:"user,omitempty"` // that duet login has added; empty: the token was given
	Token string    `json:"token,omitempty"`
	Hosts []*member `json:"hosts"`

	stored string // the file's content
}

// maxAddresses bounds how many addresses of a host are kept.
const maxAddresses = 8

var loginName = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{0,63}$`)

var errNoLogin = fmt.Errorf("%w: which host? Log in with duet login ADDRESS, or give --host or DUET_HOST", errUsage)

func loginPath(file string) (string, error) {
	dir, err := os.UserConfigDir()
	return filepath.Join(dir, "duet", "logins", file), err
}

func loginNames() (names []string, err error) {
	dir, err := loginPath("")
	if err != nil {
		return nil, nil // without a home there are none
	}
	files, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, f := range files {
		if name, ok := strings.CutSuffix(f.Name(), ".json"); ok && loginName.MatchString(name) {
			names = append(names, name)
		}
	}
	return names, err
}

// chooseName returns the name of a saved login: the given one, else the default or the only one.
func chooseName(name string) (string, error) {
	names, err := loginNames()
	if err != nil {
		return "", err
	}
	given := name != ""
	if path, err := loginPath("default"); !given && err == nil {
		text, _ := os.ReadFile(path) // there may be none
		name = string(text)
	}
	switch name = strings.ToLower(strings.TrimSpace(name)); {
	case slices.Contains(names, name):
		return name, nil
	case len(names) == 0:
		return "", errNoLogin
	case given:
		return "", fmt.Errorf("%w: there is no login %.64q, but %s", errUsage, name, listed(names))
	case len(names) == 1:
		return names[0], nil
	}
	return "", fmt.Errorf("%w: which pair? Choose among %s with duet pair use", errUsage, listed(names))
}

func chooseLogin(name string) (*savedLogin, error) {
	name, err := chooseName(name)
	if err != nil {
		return nil, err
	}
	return loadLogin(name)
}

func loadLogin(name string) (*savedLogin, error) {
	path, err := loginPath(name + ".json")
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	l, err := parseLogin(text)
	if err != nil {
		return nil, fmt.Errorf("%s is damaged: %w; duet logout %s removes it", path, err, name)
	}
	l.Name = name
	return l, nil
}

func parseLogin(text []byte) (*savedLogin, error) {
	l := &savedLogin{stored: string(text)}
	if err := json.Unmarshal(text, l); err != nil {
		return nil, err
	}
	if len(l.Hosts) < 1 || len(l.Hosts) > 2 || slices.Contains(l.Hosts, nil) {
		return nil, errors.New("it needs one host or two")
	}
	for _, m := range l.Hosts {
		if m.Fingerprint, _ = parseFingerprint(m.Fingerprint); m.Fingerprint == "" { // any host would get the token
			return nil, errors.New("a host has no fingerprint")
		}
	}
	return l, nil
}

// save writes the login if it has changed.
func (l *savedLogin) save() error {
	text, err := json.MarshalIndent(l, "", "  ")
	if text = append(text, '\n'); err != nil || string(text) == l.stored {
		return err
	}
	l.stored = string(text)
	return writePrivate(l.Name+".json", text)
}

// writePrivate replaces a file among the logins in one step. Only the user can read it.
func writePrivate(file string, text []byte) error {
	path, err := loginPath(file)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(path), 0o700)
	}
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".new-") // with mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(text)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// index finds a host by its name, address or fingerprint; -1 if there is none, or no login.
func (l *savedLogin) index(word string) int {
	if l == nil {
		return -1
	}
	word = strings.TrimSpace(word)
	return slices.IndexFunc(l.Hosts, func(m *member) bool {
		return strings.EqualFold(m.Name, word) || m.Fingerprint == word || slices.Contains(m.addresses(), word)
	})
}

func (l *savedLogin) target(e env, token string) *target {
	for _, m := range l.Hosts {
		m.token = token
	}
	return &target{saved: l, hosts: slices.Clone(l.Hosts), timeout: e.timeout, notes: e.notes}
}

// learn takes from a host's status its name, who its partner is, and where. The host's key has
// been verified, so its word on the partner's key is as good as the user's.
func (t *target) learn(m *member, s api.Status) {
	h, partner := s.Host, t.other(m)
	m.Name = api.OneLine(h.Name)
	if t.saved == nil {
		if partner != nil && partner.Name == "" {
			partner.Name = api.OneLine(h.Peer)
		}
		return
	}
	switch key, _ := parseFingerprint(h.PeerFingerprint); {
	case h.Peer == "" && partner != nil:
		fmt.Fprintf(t.notes, "host %s has no partner any more, so login %s forgets host %s\n", m.Name, t.saved.Name, api.OneLine(partner.Name))
		partner = nil
	case key != "" && (partner == nil || partner.Fingerprint != key):
		partner = &member{Fingerprint: key, token: m.token}
		m.placePartner(partner)
	}
	if partner == nil {
		t.hosts, t.saved.Hosts = []*member{m}, []*member{m}
	} else if !slices.Contains(t.hosts, partner) {
		t.hosts, t.saved.Hosts = []*member{m, partner}, []*member{m, partner}
	}
	if partner != nil {
		partner.Name = api.OneLine(h.Peer)
		if p := s.Partner; p != nil && p.Name == h.Peer && len(p.Addresses) > 0 {
			if told := p.Addresses[:min(len(p.Addresses), maxAddresses)]; !slices.Equal(told, partner.Told) {
				partner.Told, partner.Last = told, ""
			}
		}
	}
	// A login that isn't saved yet, or was logged out meanwhile, stays so.
	if names, _ := loginNames(); t.saved.stored != "" && slices.Contains(names, t.saved.Name) {
		if err := t.saved.save(); err != nil {
			fmt.Fprintln(t.notes, "the login isn't brought up to date:", api.OneLine(err.Error()))
		}
	}
}

// awaitPartner learns a new partner, whose addresses come a moment after the pairing. If they
// don't, a later command learns them.
func (t *target) awaitPartner(ctx context.Context, c *api.Client) {
	ctx, cancel := context.WithTimeout(ctx, hostLimit)
	defer cancel()
	for t.saved != nil {
		s, err := c.Status(ctx)
		if err != nil {
			return
		}
		if t.learn(t.chosen, s); t.partnerClient(t.chosen) != nil {
			return
		}
		time.Sleep(dialAgain)
	}
}

func useLogin(_ context.Context, e env) error {
	name, err := chooseName(e.args[0])
	if err == nil {
		err = writePrivate("default", []byte(name+"\n"))
	}
	if err != nil {
		return err
	}
	e.warnOfEnvironment()
	return e.say("commands go to %s now", name)
}

func (e env) warnOfEnvironment() {
	for _, name := range []string{"DUET_HOST", "DUET_TOKEN", "DUET_LOGIN"} {
		if os.Getenv(name) != "" {
			e.note("%s is set in the environment, and overrides the saved login", name)
		}
	}
}

func listLogins(_ context.Context, e env) error {
	type listed struct {
		Name    string `json:"name"`
		Default bool   `json:"default"`
		*savedLogin
	}
	names, err := loginNames()
	if err != nil {
		return err
	}
	chosen, _ := chooseName("") // there may be none
	list := []listed{}
	for _, name := range names {
		l, err := loadLogin(name)
		if err != nil {
			e.note("%v", err)
			continue
		}
		l.Token = ""
		list = append(list, listed{name, name == chosen, l})
	}
	if e.json {
		return e.print(list)
	}
	return table(e.out, func(w io.Writer) {
		fmt.Fprintln(w, "LOGIN\tDEFAULT\tHOST\tADDRESSES")
		for _, l := range list {
			for _, m := range l.Hosts {
				fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", l.Name, yes(l.Default), api.OneLine(m.Name), api.OneLine(strings.Join(m.addresses(), " ")))
			}
		}
	})
}
