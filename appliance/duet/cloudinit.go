package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// cloudValue is a field of cloud_init as the command line gives it: the text itself, or @ and the file that has it.
func cloudValue(field, value string) (any, error) {
	path, inFile := strings.CutPrefix(value, "@")
	switch {
	case value == "":
		return nil, nil
	case inFile:
		var err error
		if value, err = readText(path); err != nil {
			return nil, fmt.Errorf("%s: %w", field, err)
		}
	case field == "ssh_keys", field == "user_data", field == "network":
		if info, err := os.Stat(value); err == nil && !info.IsDir() {
			return nil, fmt.Errorf("%w: a file has an @ before its name: %s=@%s", errUsage, field, value)
		}
	}
	switch field {
	case "hostname":
		return strings.TrimSpace(value), nil
	case "ssh_keys":
		return publicKeys(value)
	}
	return value, nil
}

// publicKeys are those of a text as authorized_keys has it (sshd(8)). The host looks whether they are keys, but a private one isn't to get that far.
func publicKeys(text string) (keys []string, err error) {
	if strings.Contains(text, "PRIVATE KEY-----") || strings.Contains(text, "PuTTY-User-Key-File") {
		return nil, errors.New("ssh_keys: that is a private key: keep it to yourself, and give the public one, from the file that ends in .pub")
	}
	for line := range strings.Lines(text) {
		if line = strings.Trim(line, " \t\r\n\ufeff"); line != "" && line[0] != '#' { // files that were joined have a mark each
			keys = append(keys, line)
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("ssh_keys: there is no key in it; ssh_keys= without a value removes all")
	}
	return keys, nil
}

// readText reads a file that an editor of any system may have saved, and returns it in UTF-8 with the line ends of Unix.
func readText(path string) (string, error) {
	b, err := readSmallFile(path)
	if err != nil {
		return "", err
	}
	return fileText(path, b)
}

// readSmallFile reads at most one byte more than maxDefinition.
func readSmallFile(path string) ([]byte, error) {
	if rest, ok := strings.CutPrefix(path, "~/"); ok { // shells leave it as it is behind an @
		if home, err := os.UserHomeDir(); err == nil {
			path = filepath.Join(home, rest)
		}
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxDefinition+1))
}

func fileText(path string, b []byte) (string, error) {
	switch text := strings.TrimPrefix(fromUTF16(b), "\ufeff"); {
	case len(b) > maxDefinition:
		return "", fmt.Errorf("%s is larger than %d bytes", path, maxDefinition)
	case !utf8.ValidString(text) || strings.ContainsRune(text, 0):
		return "", fmt.Errorf("%s isn't text in UTF-8 or UTF-16: save it so, and don't compress it", path)
	case strings.TrimSpace(text) == "":
		return "", fmt.Errorf("%s is empty", path)
	default:
		return strings.ReplaceAll(text, "\r\n", "\n"), nil
	}
}

// fromUTF16 decodes a text of two bytes a character, as PowerShell writes it; any other stays as it is. It is known by its mark, or by the zero in its
// first character.
func fromUTF16(b []byte) string {
	var order binary.ByteOrder
	switch {
	case len(b) < 2 || len(b)%2 != 0:
		return string(b)
	case bytes.HasPrefix(b, []byte("\xff\xfe")), b[1] == 0:
		order = binary.LittleEndian
	case bytes.HasPrefix(b, []byte("\xfe\xff")), b[0] == 0:
		order = binary.BigEndian
	default:
		return string(b)
	}
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = order.Uint16(b[2*i:])
	}
	return string(utf16.Decode(units))
}
