package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/remote"
)

// openServer opens the SFTP or S3 destination that a file describes.
func openServer(ctx context.Context, path string) (backup.Destination, error) {
	text, err := readText(path)
	if err != nil {
		return nil, err
	}
	c, err := parseServer(text, func(name string) (string, error) {
		if !filepath.IsAbs(name) {
			name = filepath.Join(filepath.Dir(path), name)
		}
		return readText(name)
	})
	if err != nil {
		return nil, fmt.Errorf("%s is no folder, and as the file of a server: %w", path, err)
	}
	return remote.Open(ctx, c)
}

var trailingComment = regexp.MustCompile(`\s+#.*`)

// parseServer reads lines of backup.FIELD=VALUE, as duet host set takes them. Errors quote nothing,
// since any line may be a secret.
func parseServer(text string, read func(name string) (string, error)) (c remote.Config, err error) {
	var plain string
	fields := map[string]*string{
		"url": &c.URL, "password": &c.Password, "ssh_key": &c.SSHKey, "host_key": &c.HostKey, "access_key": &c.AccessKey,
		"secret_key": &c.SecretKey, "region": &c.Region, "plain_http": &plain, "ca": &c.CA,
	}
	for i, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, value, ok := strings.Cut(line, "=")
		name, value = strings.TrimPrefix(strings.ToLower(strings.TrimSpace(name)), "backup."), strings.TrimSpace(value)
		if !ok || fields[name] == nil {
			return c, fmt.Errorf("line %d isn't backup.FIELD=VALUE; the fields are %s", i+1, listed(slices.Sorted(maps.Keys(fields))))
		}
		if name == "url" || name == "region" || name == "plain_http" { // A secret may have " #" in it.
			value = trailingComment.ReplaceAllString(value, "")
		}
		if n := len(value); n >= 2 && value[0] == value[n-1] && strings.ContainsRune(`"'`, rune(value[0])) {
			value = value[1 : n-1]
		}
		if file, ok := strings.CutPrefix(value, "@"); ok && (name == "ssh_key" || name == "host_key" || name == "ca") {
			if value, err = read(file); err != nil {
				return c, fmt.Errorf("line %d: %w", i+1, err)
			}
		}
		*fields[name] = value
	}
	c.PlainHTTP = slices.Contains([]string{"true", "yes", "on", "1"}, strings.ToLower(plain))
	if c.URL == "" {
		return c, errors.New("it has no line backup.url=URL")
	}
	return c, nil
}
