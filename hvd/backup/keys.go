package backup

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
)

const (
	maxRecipients = 32
	secretPrefix  = "AGE-SECRET-KEY-"
)

// Recipients are the public keys that a backup is encrypted to.
type Recipients []*age.X25519Recipient

// Keys decrypt backups.
type Keys []age.Identity

// NewKey returns the text of a new key file, as age-keygen writes it, and its recipient.
func NewKey(now time.Time) (file, recipient string, err error) {
	//lint:ignore SA1019 Released hosts know only X25519 keys.
	key, err := age.GenerateX25519Identity()
	if err != nil {
		return "", "", err
	}
	recipient = key.Recipient().String()
	file = fmt.Sprintf("# created: %s\n# public key: %s\n%s\n", now.Format(time.RFC3339), recipient, key)
	return file, recipient, nil
}

// ParseRecipients reads recipients, or the texts of files that list them. Errors quote nothing,
// since the text may be a secret that was given by mistake.
func ParseRecipients(texts ...string) (list Recipients, err error) {
	for i, word := range words(strings.Join(texts, "\n")) {
		//lint:ignore SA1019 Released hosts know only X25519 keys.
		r, err := age.ParseX25519Recipient(strings.ToLower(word))
		switch {
		case strings.HasPrefix(strings.ToUpper(word), secretPrefix):
			return nil, errors.New("that is a secret key: give its public key, which starts with age1")
		case err != nil:
			return nil, fmt.Errorf("recipient %d is not an age public key: age1 and 58 more characters", i+1)
		case i >= maxRecipients:
			return nil, fmt.Errorf("there are more than %d recipients", maxRecipients)
		}
		list = append(list, r)
	}
	if len(list) == 0 && len(texts) > 0 {
		return nil, errors.New("there is no recipient: give an age public key, which starts with age1")
	}
	return list, nil
}

// ParseKeys reads the text of a key file. An empty text has no keys.
func ParseKeys(text string) (keys Keys, err error) {
	for _, word := range words(text) {
		if word = strings.ToUpper(word); !strings.HasPrefix(word, secretPrefix) {
			continue
		}
		key, err := age.ParseX25519Identity(word)
		if err != nil {
			return nil, fmt.Errorf("key %d of the key file is mistyped, or not an X25519 key", len(keys)+1)
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 && text != "" {
		return nil, errors.New("the key file has no line that starts with " + secretPrefix +
			" (if it has a passphrase, decrypt it first with age -d)")
	}
	return keys, nil
}

// words splits a text, without its comments. Keys are ASCII, so dropping all else takes care of
// byte order marks and of UTF-16, which PowerShell writes.
func words(text string) (list []string) {
	text = strings.Map(func(r rune) rune {
		if r == 0 || r > '~' {
			return -1
		}
		return r
	}, text)
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '\n' || r == '\r' }) {
		line, _, _ = strings.Cut(line, "#")
		list = append(list, strings.FieldsFunc(line, func(r rune) bool { return r <= ' ' || r == ',' })...)
	}
	return list
}

// canonical is the same for the same set of recipients.
func (list Recipients) canonical() string {
	var names []string
	for _, r := range list {
		names = append(names, r.String())
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ",")
}
