package hostset

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	_ "time/tzdata" // for backup.time_zone: a host has no zone files

	"golang.org/x/crypto/ssh"

	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// The keys of the backup settings are checked here, since small programs import hostcfg. No error
// quotes one: a private key may have been pasted into any field.

func parseBackup(text []byte) (*hostcfg.Backup, error) {
	b, err := hostcfg.ParseBackup(text)
	if err != nil {
		return nil, err
	}
	return b, cmp.Or(checkSSHKey(&b.SSHKey), checkHostKeys(&b.HostKey), checkRecipients(&b.Encrypt))
}

var privateKey = regexp.MustCompile(`(?s)(-----BEGIN [A-Z ]*PRIVATE KEY-----)(.*?)(-----END [A-Z ]*PRIVATE KEY-----)`)

func checkSSHKey(key *string) error {
	m := privateKey.FindStringSubmatch(*key)
	switch {
	case strings.TrimSpace(*key) == "":
		*key = ""
		return nil
	case strings.Contains(*key, "PuTTY-User-Key-File"):
		return errors.New("backup.ssh_key is in PuTTY's format: export it as an OpenSSH key with PuTTYgen")
	case m == nil:
		return errors.New("backup.ssh_key must be the whole text of a private key, such as id_ed25519, and not its name or the .pub file")
	}
	// The lines may have been indented, or joined by a single-line input field.
	*key = m[1] + "\n" + strings.Join(strings.Fields(m[2]), "\n") + "\n" + m[3] + "\n"
	_, err := ssh.ParsePrivateKey([]byte(*key))
	if _, locked := errors.AsType[*ssh.PassphraseMissingError](err); locked || strings.Contains(*key, "ENCRYPTED") {
		return errors.New("backup.ssh_key has a passphrase: remove it with ssh-keygen -p")
	}
	if err != nil {
		return errors.New("backup.ssh_key is damaged, or of an unknown type: make one with ssh-keygen -t ed25519")
	}
	return nil
}

// checkHostKeys finds keys and fingerprints in a .pub file, in known_hosts, and in what
// ssh-keyscan, ssh-keygen -l and ssh print.
func checkHostKeys(text *string) error {
	var keys []string
	for word := range strings.FieldsSeq(strings.NewReplacer(",", " ", `"`, " ", "\ufeff", " ").Replace(*text)) {
		if key := hostKey(strings.TrimSuffix(word, ".")); key != "" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 && strings.TrimSpace(*text) != "" {
		return errors.New("backup.host_key must be the server's public key, as ssh-keyscan prints it, or its SHA256 fingerprint")
	}
	*text = strings.Join(keys, "\n")
	return nil
}

func hostKey(word string) string {
	if kind, sum, _ := strings.Cut(strings.TrimRight(word, "="), ":"); strings.EqualFold(kind, "SHA256") {
		if b, err := base64.RawStdEncoding.DecodeString(sum); err == nil && len(b) == sha256.Size {
			return "SHA256:" + base64.RawStdEncoding.EncodeToString(b)
		}
	}
	b, _ := base64.StdEncoding.DecodeString(word) // any other word fails to parse below
	key, err := ssh.ParsePublicKey(b)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))
}

// checkRecipients also takes what age-keygen prints.
func checkRecipients(list *[]string) error {
	text := strings.ReplaceAll(strings.ToLower(strings.Join(*list, "\n")), "public key:", "")
	*list = nil
	if strings.TrimSpace(text) == "" {
		return nil
	}
	recipients, err := backup.ParseRecipients(text)
	if err != nil {
		return fmt.Errorf("backup.encrypt: %w", err)
	}
	var keys []string
	for _, r := range recipients {
		if !slices.Contains(keys, r.String()) {
			keys = append(keys, r.String())
		}
	}
	*list = keys
	return nil
}
