package hostcfg

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/duet-ft/duet/hvd/settings"
)

// A section is a group of the pair's settings in a file of its own, such as Alerts.

const maxCA = 8 << 10 // bytes of PEM

// loadSection returns the zero value if there is no file.
func loadSection[T any](path string, parse func([]byte) (*T, error)) (*T, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return new(T), nil
	}
	if err != nil {
		return nil, err
	}
	return parse(b)
}

func decodeSection[T any](name string, b []byte) (*T, error) {
	if len(b) > MaxSize {
		return nil, fmt.Errorf("%s: larger than %d bytes", name, MaxSize)
	}
	v := new(T)
	return v, settings.Decode(b, v)
}

// dropEmpty removes an object whose last field was removed.
func dropEmpty[T any](object **T) {
	if b, _ := json.Marshal(*object); string(b) == "{}" {
		*object = nil
	}
}

// checkCA keeps only the certificates, so that a key that was pasted with them is never shown.
func checkCA(field string, ca *string) error {
	text := strings.TrimSpace(strings.ReplaceAll(*ca, "\ufeff", ""))
	*ca = ""
	rest := []byte(strings.ReplaceAll(text, "-----BEGIN", "\n-----BEGIN")) // of files that were joined
	for block, rest := pem.Decode(rest); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		if _, err := x509.ParseCertificate(block.Bytes); err != nil {
			return fmt.Errorf("%s: %w", field, err)
		}
		*ca += string(pem.EncodeToMemory(block))
	}
	switch {
	case text != "" && *ca == "":
		return fmt.Errorf("%s must be PEM text that begins with -----BEGIN CERTIFICATE-----", field)
	case len(*ca) > maxCA:
		return fmt.Errorf("%s has %d bytes, and may have %d: give only the authority of your servers", field, len(*ca), maxCA)
	}
	return nil
}
