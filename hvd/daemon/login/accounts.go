package login

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/duet-ft/duet/hvd/api"
)

// credential is a password's hash or a TOTP secret. It is empty if there is none.
type credential struct {
	Value   string `json:"value,omitempty"`
	Version uint64 `json:"version,omitempty"`
	// Session is the hash of the session that made the change, which stays open.
	Session string `json:"session,omitempty"`
}

// newer picks the same one on both hosts. In a tie, a second factor wins over its removal.
func newer(a, b credential) credential {
	if cmp.Or(cmp.Compare(a.Version, b.Version), cmp.Compare(a.Value, b.Value), cmp.Compare(a.Session, b.Session)) < 0 {
		return b
	}
	return a
}

// account is what a user has besides its token.
type account struct {
	Password credential `json:"password,omitzero"`
	TOTP     credential `json:"totp,omitzero"`
	// Step is the time step of the last code that was accepted for this TOTP secret.
	Step int64 `json:"step,omitempty"`
	// MadeWith marks a saved login: api.MadeWithHost, or the key of the user whose it is.
	MadeWith string `json:"made_with,omitempty"`
}

func (a account) merge(b account) account {
	m := account{Password: newer(a.Password, b.Password), TOTP: newer(a.TOTP, b.TOTP), MadeWith: max(a.MadeWith, b.MadeWith)}
	for _, from := range []account{a, b} {
		if from.TOTP.Value == m.TOTP.Value {
			m.Step = max(m.Step, from.Step)
		}
	}
	return m
}

// accounts are by entry.key. They have a file of their own, because 0.2.0 rewrites users.json
// without the fields that it doesn't know.
type accounts map[string]account

// key differs for a user that was removed and added again.
func (e entry) key() string { return fmt.Sprintf("%s/%d/%s", e.Name, e.Generation, e.SHA256) }

func (r roster) byKey() map[string]entry {
	all := map[string]entry{}
	for _, e := range r.tokens() {
		all[e.key()] = e
	}
	return all
}

func parseAccounts(file []byte) (all accounts, err error) {
	if len(file) > MaxUsersFile {
		return nil, fmt.Errorf("it has %d bytes, and may have %d", len(file), MaxUsersFile)
	}
	if len(file) > 0 {
		err = json.Unmarshal(file, &all)
	}
	return all, err
}

func (a accounts) encode() []byte {
	if len(a) == 0 {
		return []byte("{}")
	}
	file, _ := json.Marshal(a) // only strings and numbers
	return file
}

// LoadAccounts reads the file of passwords and second factors, before the first use. save keeps a
// changed file.
func (u *Users) LoadAccounts(file []byte, save func(file []byte) error) error {
	err := u.MergeAccounts(file)
	u.partnerIgnoresTOTP.Store(false)
	u.saveAccounts = save
	return err
}

// Accounts returns the passwords' hashes and the second factors, for the partner's MergeAccounts.
func (u *Users) Accounts() []byte { return u.accountsNow().encode() }

func (u *Users) accountsNow() accounts {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.accounts
}

// MergeAccounts is Merge for the partner's Accounts, and follows it.
func (u *Users) MergeAccounts(file []byte) error {
	theirs, err := parseAccounts(file)
	if err != nil {
		return fmt.Errorf("the passwords can't be read: %w", err)
	}
	u.partnerIgnoresTOTP.Store(theirs[policyKey].TOTP.Value == "")
	err = u.changeAccounts(false, func(all accounts) error {
		for key, a := range theirs {
			all[key] = all[key].merge(a)
		}
		return nil
	})
	// A host that removed a user may not have known of its logins.
	if r := u.now(); len(u.withoutOrphans(r).tokens()) < len(r.tokens()) {
		err = cmp.Or(err, u.change(func(r roster) (roster, error) { return u.withoutOrphans(r), nil }))
	}
	return err
}

// withoutOrphans removes the saved logins of users that are gone.
func (u *Users) withoutOrphans(r roster) roster {
	users, all := r.byKey(), u.accountsNow()
	for _, e := range r.tokens() {
		if with := all[e.key()].MadeWith; with != "" && with != api.MadeWithHost && users[with].removed() {
			r = r.with(entry{Name: e.Name, Added: e.Added})
		}
	}
	return r
}

// changeAccounts has do change a copy. Unless mustSave, that counts also if it can't be saved, and
// the next call tries again.
func (u *Users) changeAccounts(mustSave bool, do func(accounts) error) (err error) {
	u.changing.Lock()
	defer u.changing.Unlock()
	all, users := accounts{}, u.now().byKey()
	maps.Copy(all, u.accountsNow())
	if err := do(all); err != nil {
		return err
	}
	maps.DeleteFunc(all, func(key string, _ account) bool { return key != policyKey && users[key].removed() })
	if file := all.encode(); u.saveAccounts != nil && (u.accountsUnsaved || !bytes.Equal(file, u.Accounts())) {
		if err = u.saveAccounts(file); err != nil {
			err = fmt.Errorf("the passwords can't be saved: %w", err)
		}
	}
	if err == nil || !mustSave {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.accounts, u.accountsUnsaved = all, err != nil
	}
	return err
}
