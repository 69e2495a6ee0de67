package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/hvd/daemon/login/weak"
)

// The settings that aren't texts. A test holds them against hostcfg, which doesn't build
// on every system that duet runs on.
var (
	numberSettings = []string{
		"alerts.after_minutes", "alerts.heartbeat.interval_s", "backup.keep_daily", "backup.keep_last", "backup.keep_monthly",
		"backup.keep_weekly", "backup.rate_mib", "mirror.witness.lun.lun", "mtu", "stall_limit_ms", "ups.shutdown_after_minutes", "vlan", "volume.lun",
	}
	switchSettings = []string{"backup.no_verify", "backup.plain_http", "bond.lacp", "mirror.witness.lun.digests", "plain_http", "volume.digests"}
	listSettings   = []string{"alerts.mail.to", "backup.at", "backup.encrypt", "backup.exclude", "bond.nics", "ntp", "proxy.bypass", "static.dns"}
	objectSettings = []string{
		"alerts", "alerts.heartbeat", "alerts.mail", "alerts.syslog", "alerts.webhook",
		"backup", "bond", "mirror", "mirror.witness", "mirror.witness.lun", "peer", "proxy", "static", "storage", "syslog", "ups", "volume",
	}
	// secretSetting matches those that duet asks for. A private key has many lines: it is a file.
	secretSetting = regexp.MustCompile(`(password|secret|secret_key|token|witness\.code|^alerts\..*\.url)$`)
	// fileSettings take a file's name without @, too.
	fileSettings = []string{"alerts.ca", "backup.ca", "backup.host_key", "backup.ssh_key", "certificate", "update_key"}
)

// parseSettings makes a JSON merge patch of FIELD=VALUE.
func (e env) parseSettings(ctx context.Context, words []string) ([]byte, error) {
	patch := map[string]any{}
	for _, word := range words {
		path, text, given := strings.Cut(word, "=")
		path = strings.ReplaceAll(strings.ToLower(strings.TrimSpace(path)), "-", "_")
		var err error
		switch {
		case !given && secretSetting.MatchString(path):
			text, err = e.askSecret(ctx, path)
		case !given && slices.Contains(fileSettings, path):
			err = e.misuse("%s is read from a file: %[1]s=@FILE", path)
		case !given || path == "":
			err = e.misuse("%.60q is neither a host nor FIELD=VALUE, such as vlan=42", word)
		case slices.Contains([]string{"address", "address6", "dns", "gateway", "gateway6"}, path):
			err = e.misuse("%s is called static.%[1]s", path)
		case strings.HasPrefix(path, "storage."):
			err = e.misuse("storage is a list of ports, each with its address unless DHCP gives it: storage=eth2=198.51.100.10/24,eth3")
		case path == "syslog.fingerprint": // openssl prints "sha256 Fingerprint=" before it
			text = text[strings.LastIndexByte(text, '=')+1:]
		case path == "backup.encrypt" && strings.TrimSpace(text) != "":
			text, err = encryptSetting(text)
		case slices.Contains(certificateSettings, path) && (strings.HasPrefix(text, "@") || isFile(text)):
			text, err = e.readCertificates(ctx, strings.TrimPrefix(text, "@"))
		case strings.HasPrefix(text, "@"), slices.Contains(fileSettings, path) && isFile(text):
			text, err = readText(strings.TrimPrefix(text, "@"))
			text = strings.TrimSpace(text)
		}
		if err != nil {
			return nil, err
		}
		value, err := settingValue(path, text)
		if err != nil {
			return nil, err
		}
		parts := strings.Split(path, ".")
		to, name := patch, parts[len(parts)-1]
		for _, outer := range parts[:len(parts)-1] {
			if _, there := to[outer]; !there && to != nil {
				to[outer] = map[string]any{}
			}
			to, _ = to[outer].(map[string]any)
		}
		if _, twice := to[name]; twice || to == nil {
			return nil, e.misuse("%.60s is given twice", path)
		}
		to[name] = value
	}
	return json.Marshal(patch)
}

// isSetting reports whether a host has a setting, or a group of them, with that name.
func isSetting(name string) bool {
	return slices.Contains(append(strings.Fields(hostFields), objectSettings...), strings.ToLower(name))
}

func isFile(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// askSecret reads a new secret. A person types it twice.
func (e env) askSecret(ctx context.Context, name string) (string, error) {
	secret, err := e.readSecret(ctx, "New "+name+": ")
	if err == nil && name == "password" && secret != "" && terminal(e.in) {
		err = weak.Check(secret, "")
	}
	again := secret
	if err == nil && terminal(e.in) {
		again, err = e.readSecret(ctx, "Once more: ")
	}
	switch {
	case err != nil:
		return "", err
	case secret == "":
		return "", fmt.Errorf("nothing is changed: no %s was given", name)
	case secret != again:
		return "", fmt.Errorf("nothing is changed: the two entries of the %s differ", name)
	}
	return secret, nil
}

// settingValue gives a text the type of its field. The host judges the value.
func settingValue(path, text string) (any, error) {
	word := strings.ToLower(strings.TrimSpace(text))
	items := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(" \t\r\n,;[]\"", r) })
	switch {
	case word == "":
		return nil, nil
	case slices.Contains(numberSettings, path):
		n, err := strconv.Atoi(word)
		if err != nil {
			return nil, fmt.Errorf("%s=%.40s: expected a number", path, text)
		}
		return n, nil
	case slices.Contains(switchSettings, path):
		on, ok := map[string]bool{"yes": true, "on": true, "true": true, "no": false, "off": false, "false": false}[word]
		if !ok {
			return nil, fmt.Errorf("%s=%.40s: expected yes or no", path, text)
		}
		return on, nil
	case path == "backup.at", path == "alerts.mail.to" && strings.Contains(text, "<"): // Sun 02:00 and Ann Lee <ann@example.org> have blanks
		return listItem.FindAllString(text, -1), nil
	case slices.Contains(listSettings, path):
		return items, nil
	case !slices.Contains(objectSettings, path):
		return text, nil
	case word[0] == '{' || word[0] == '[':
		if !json.Valid([]byte(text)) {
			return nil, fmt.Errorf("the value of %s isn't JSON: put it in single quotes, so that the shell leaves it alone", path)
		}
		return json.RawMessage(text), nil
	case path == "proxy":
		return map[string]any{"url": text}, nil
	case path == "storage": // PORT=ADDRESS or PORT, for each
		var ports []map[string]string
		for _, item := range items {
			nic, address, _ := strings.Cut(item, "=")
			if ports = append(ports, map[string]string{"nic": nic}); address != "" {
				ports[len(ports)-1]["address"] = address
			}
		}
		return ports, nil
	}
	return nil, fmt.Errorf("%s has several fields: set them as %[1]s.FIELD=VALUE; duet host set shows those that are set", path)
}
