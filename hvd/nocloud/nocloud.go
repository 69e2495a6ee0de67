// Package nocloud gives cloud-init in a guest its name, SSH keys, network and user data: it checks what users write under "cloud_init" in a VM's
// definition, and makes the small file system that cloud-init's data source NoCloud looks for.
//
// # Place
//
// A VM's definition has a Config, and its guest gets the Image as a disk or a CD. It imports nothing of ours, and is pure: two hosts make the same
// bytes of the same definition.
//
// # The seed
//
// It is ISO 9660 with Joliet names, labelled CIDATA:
//
//	meta-data       instance-id, local-hostname and public-keys, as YAML
//	user-data       the user's text; an empty cloud-config if there is none, since cloud-init takes no seed without this file
//	network-config  the user's text, if there is one; without it cloud-init has the first card use DHCP
//
// cloud-init does most of its work once for each instance-id. A change of the Config reaches a guest that has run only with a new ID, and then the
// guest makes new SSH host keys, too.
package nocloud

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// ImageSize is the length of every Image, in bytes, so that a change of the Config doesn't change the guest's hardware.
const ImageSize = 256 << 10

// Config is what cloud-init is told. All fields are optional. Texts may have a byte-order mark and the line ends of Windows: the guest gets neither.
type Config struct {
	// Hostname is the guest's name, with its domain or without.
	Hostname string `json:"hostname,omitempty" example:"\"db.example.org\""`
	// SSHKeys are public keys for the image's default user, each a line as in authorized_keys.
	SSHKeys []string `json:"ssh_keys,omitempty" example:"[\"ssh-ed25519 AAAA... me@laptop\"]" settings:"secret"`
	// UserData is a cloud-config, a script or another of cloud-init's formats. Its first line says which.
	UserData string `json:"user_data,omitempty" example:"\"#cloud-config\\npackages: [nginx]\\n\"" settings:"secret"`
	// Network is cloud-init's network-config, of version 1 or 2.
	Network string `json:"network,omitempty" example:"\"version: 2\\nethernets: {eth0: {dhcp4: true}}\\n\"" settings:"secret"`
	// Address is the first network card's, with the length of its prefix. It takes the place of Network.
	Address string `json:"address,omitempty" example:"\"192.0.2.20/24\""`
	// Gateway is the default router for Address.
	Gateway string `json:"gateway,omitempty" example:"\"192.0.2.1\""`
	// DNS are the addresses of up to three name servers for Address, with commas between.
	DNS string `json:"dns,omitempty" example:"\"192.0.2.1\""`
}

var (
	instanceIDs = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:@+=-]{0,127}$`) // cloud-init makes a directory's name of it
	notInLabel  = regexp.MustCompile(`[^A-Za-z0-9]+`)
)

// Image returns the seed for c, ImageSize bytes. Equal arguments give equal bytes.
//
// instanceID tells cloud-init whether it has seen this machine before: 1 to 128 letters, digits and . _ : @ + = -, the first a letter or digit.
// defaultHostname, such as the VM's name, is used if c has none; what a host name can't have becomes a hyphen, and if nothing is left, the guest keeps
// its name. The errors are those of Check, and one for another ID.
func Image(c Config, instanceID, defaultHostname string) ([]byte, error) {
	if err := c.Check(); err != nil {
		return nil, err
	}
	if !instanceIDs.MatchString(instanceID) {
		return nil, fmt.Errorf("instance ID %q: it needs 1 to 128 letters, digits or . _ : @ + = -, and a letter or digit first", instanceID)
	}
	if c.Address != "" {
		return nil, errors.New("cloud_init.address needs the address of its network card: see ForCard")
	}
	c = c.tidy()
	if c.Hostname == "" {
		c.Hostname = asHostname(defaultHostname)
	}
	if c.UserData == "" {
		c.UserData = cloudConfig + "\n{}\n"
	}
	files := []file{{"meta-data", c.metaData(instanceID)}}
	if c.Network != "" {
		files = append(files, file{"network-config", c.Network})
	}
	image, ok := iso("CIDATA", append(files, file{"user-data", c.UserData}), ImageSize)
	if !ok {
		return nil, errors.New("cloud_init doesn't fit into its file system")
	}
	return image, nil
}

// tidy takes out what editors and copying add. cloud-init wouldn't know user data behind a byte-order mark, and a script can't start if its first
// line is empty or ends in a carriage return.
func (c Config) tidy() Config {
	text := func(s string) string {
		if s = strings.ReplaceAll(strings.TrimPrefix(s, "\ufeff"), "\r\n", "\n"); strings.TrimSpace(s) == "" {
			return ""
		}
		return s
	}
	out := Config{Hostname: strings.TrimSpace(text(c.Hostname)), UserData: strings.TrimLeft(text(c.UserData), " \t\n"), Network: text(c.Network)}
	for _, key := range c.SSHKeys {
		out.SSHKeys = append(out.SSHKeys, strings.TrimSpace(text(key)))
	}
	return out
}

// asHostname is the host name that is nearest to a name, or "".
func asHostname(name string) string {
	if isHostname(name) {
		return name
	}
	name = strings.TrimLeft(notInLabel.ReplaceAllString(name, "-"), "-")
	return strings.TrimRight(name[:min(len(name), maxLabel)], "-")
}

// metaData writes each value in double quotes, so that a host named "no" or "1e3" stays text. YAML has all of Go's escapes, and with ASCII alone
// old readers and any locale will do.
func (c Config) metaData(instanceID string) string {
	lines := []string{"instance-id: " + strconv.QuoteToASCII(instanceID)}
	if c.Hostname != "" {
		lines = append(lines, "local-hostname: "+strconv.QuoteToASCII(c.Hostname))
	}
	if len(c.SSHKeys) > 0 {
		lines = append(lines, "public-keys:")
	}
	for _, key := range c.SSHKeys {
		lines = append(lines, "  - "+strconv.QuoteToASCII(key))
	}
	return strings.Join(lines, "\n") + "\n"
}
