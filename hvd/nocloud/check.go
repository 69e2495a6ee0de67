package nocloud

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// MaxBytes is the size of a Config at most, in bytes of JSON: the definitions of all VMs share a few MiB of the volume.
const MaxBytes = 32 << 10

// Limits of a host name, in characters (RFC 1035 section 2.3.4).
const (
	maxLabel    = 63
	maxHostname = 253
)

const cloudConfig = "#cloud-config"

// Check refuses what cloud-init would overlook or fail at, where nobody sees it but in the guest's log. It looks at the form, not at what the
// settings mean. The error is one line that begins with the field's name, and quotes no key and no line of the texts: they may hold secrets.
func (c Config) Check() error {
	doc, err := json.Marshal(c)
	if err != nil {
		return fmt.Errorf("cloud_init: %w", err)
	}
	if len(doc) > MaxBytes {
		return fmt.Errorf("cloud_init has %d bytes as JSON, and may have %d: let user_data fetch what is large, as with #include", len(doc), MaxBytes)
	}
	if _, err := c.subnet(); err != nil {
		return err
	}
	c = c.tidy()
	if c.Hostname != "" && !isHostname(c.Hostname) {
		return fmt.Errorf("cloud_init.hostname %.80q is no host name: use letters, digits and inner hyphens, up to %d between dots and %d in all",
			c.Hostname, maxLabel, maxHostname)
	}
	for i, key := range c.SSHKeys {
		if err := checkKey(key); err != nil {
			return fmt.Errorf("cloud_init.ssh_keys: key %d %w", i+1, err)
		}
	}
	if err := checkUserData(c.UserData); err != nil {
		return fmt.Errorf("cloud_init.user_data %w", err)
	}
	if err := checkNetwork(c.Network); err != nil {
		return fmt.Errorf("cloud_init.network %w", err)
	}
	return nil
}

var hostnames = regexp.MustCompile(`^([A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?\.)+$`)

// isHostname is after RFC 1123 section 2.1.
func isHostname(s string) bool { return len(s) <= maxHostname && hostnames.MatchString(s+".") }

// checkKey wants a line of authorized_keys (sshd(8)): perhaps options, the key's type, the key, perhaps a comment.
func checkKey(line string) error {
	switch {
	case strings.Contains(line, "PRIVATE KEY-----"), strings.HasPrefix(line, "PuTTY-User-Key-File"):
		return errors.New("is a private key: keep that to yourself, and give the public one, from the file that ends in .pub")
	case strings.HasPrefix(line, "---- BEGIN SSH2"):
		return errors.New("isn't in OpenSSH's format: convert it with ssh-keygen -i -f FILE")
	case !utf8.ValidString(line), strings.ContainsFunc(line, func(r rune) bool { return unicode.IsControl(r) && r != '\t' }):
		return errors.New("isn't one line of text: give each key as an entry of its own, without line breaks")
	}
	fields := strings.Fields(line)
	for i := 1; i < len(fields); i++ {
		if blob, err := base64.StdEncoding.DecodeString(fields[i]); err == nil && isKey(fields[i-1], blob) {
			return nil
		}
	}
	return errors.New(`is no whole public key: give the line from the file that ends in .pub, such as "ssh-ed25519 AAAA... me@laptop"`)
}

// isKey says that blob is a key of a type, and wasn't cut short: strings with their lengths, the type first (RFC 4253 section 6.6).
func isKey(kind string, blob []byte) bool {
	n := 0
	for ; len(blob) >= 4; n++ {
		size := uint64(binary.BigEndian.Uint32(blob))
		if size > uint64(len(blob)-4) || n == 0 && string(blob[4:4+size]) != kind {
			return false
		}
		if strings.HasSuffix(kind, "-cert-v01@openssh.com") { // goes on with fields of other kinds
			return true
		}
		blob = blob[4+size:]
	}
	return n >= 2 && len(blob) == 0
}

var errNoText = errors.New("isn't text in UTF-8: save it so, and don't compress it")

func isText(s string) bool { return utf8.ValidString(s) && !strings.ContainsRune(s, 0) }

// beginnings are how the formats of user data begin: cloud-init's, then those of Cloudbase-Init for Windows.
var beginnings = []string{
	cloudConfig, "#!", "#include", "#cloud-boothook", "#part-handler", "## template: jinja",
	"#ps1", "rem cmd", "<powershell>", "<script>",
}

func checkUserData(text string) error {
	if !isText(text) {
		return errNoText
	}
	const looksAt = 4096 // bytes in which cloud-init looks for the sign of a MIME message
	lower := strings.ToLower(text[:min(len(text), looksAt)])
	switch {
	case text == "", strings.Contains(lower, "mime-version:"):
		return nil
	case strings.HasPrefix(lower, cloudConfig) && !strings.HasPrefix(lower, cloudConfig+"-"):
		_, err := mapping(text)
		return err
	case slices.ContainsFunc(beginnings, func(b string) bool { return strings.HasPrefix(lower, b) }):
		return nil
	}
	return errors.New(`would be ignored by cloud-init: begin it with the line "#cloud-config", or a script with "#!/bin/sh"`)
}

// mapping reads YAML that is to be a mapping; nil if it has only comments. It stays a tree, as expanded aliases could fill all memory.
func mapping(text string) (*yaml.Node, error) {
	var doc yaml.Node
	if err := yaml.Unmarshal([]byte(text), &doc); err != nil {
		cause, _, _ := strings.Cut(strings.TrimPrefix(err.Error(), "yaml: "), "'") // what it quotes may be a password that begins with *
		return nil, fmt.Errorf("isn't YAML: %s", strings.Join(strings.Fields(cause), " "))
	}
	switch {
	case len(doc.Content) == 0 || doc.Content[0].Tag == "!!null":
		return nil, nil
	case doc.Content[0].Kind != yaml.MappingNode:
		return nil, errors.New(`isn't YAML with lines like "name: value"`)
	}
	return doc.Content[0], nil
}

// value is what a mapping has for a key, or nil. Of several cloud-init takes the last.
func value(m *yaml.Node, key string) (v *yaml.Node) {
	for i := 0; m != nil && m.Kind == yaml.MappingNode && i+1 < len(m.Content); i += 2 {
		if m.Content[i].Value == key {
			v = m.Content[i+1]
		}
	}
	return v
}

func checkNetwork(text string) error {
	if text == "" {
		return nil
	}
	if !isText(text) {
		return errNoText
	}
	m, err := mapping(text)
	if err != nil {
		return err
	}
	if inner := value(m, "network"); inner != nil { // as in a file of netplan
		m = inner
	}
	if v := value(m, "config"); v != nil && v.Value == "disabled" {
		return nil
	}
	if v := value(m, "version"); v == nil || v.Tag != "!!int" || v.Value != "1" && v.Value != "2" {
		return errors.New(`needs the line "version: 2" (or 1), or "config: disabled" to have cloud-init leave the network alone`)
	}
	return checkMACs(m)
}

// base60 are the MAC addresses that YAML 1.1, which cloud-init reads, takes for a number, such as 52:54:00:12:34:56.
var base60 = regexp.MustCompile(`^[1-9][0-9](:[0-5][0-9]){5}$`)

func checkMACs(n *yaml.Node) error {
	if n.Kind == yaml.ScalarNode && n.Style == 0 && base60.MatchString(n.Value) {
		return fmt.Errorf("has a MAC address in line %d that cloud-init would read as a number: put it in quotes", n.Line)
	}
	for _, child := range n.Content {
		if err := checkMACs(child); err != nil {
			return err
		}
	}
	return nil
}
