package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/duet-ft/duet/hvd/certfile"
)

var certificateSettings = []string{"alerts.ca", "backup.ca", "certificate"}

// readCertificates joins files in PEM, DER or PFX format, whose names have commas between them.
func (e env) readCertificates(ctx context.Context, names string) (string, error) {
	paths := []string{names}
	if !isFile(names) {
		paths = strings.Split(names, ",")
	}
	var all []string
	for _, path := range paths {
		text, err := e.readCertificate(ctx, strings.TrimPrefix(path, "@"))
		if err != nil {
			return "", err
		}
		all = append(all, strings.TrimSpace(text))
	}
	return strings.Join(all, "\n"), nil
}

func (e env) readCertificate(ctx context.Context, path string) (string, error) {
	b, err := readSmallFile(path)
	if err != nil {
		return "", err
	}
	if !certfile.IsBinary(b) {
		return fileText(path, b)
	}
	text, err := certfile.ToPEM(b, "")
	if errors.Is(err, certfile.ErrPassword) {
		var password string
		if password, err = e.readSecret(ctx, "Password of "+path+": "); err == nil {
			text, err = certfile.ToPEM(b, password)
		}
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}
