// Package redact keeps the secrets in URLs out of messages and logs.
package redact

import (
	"errors"
	"net/url"
	"strings"
)

// URL returns an address without its login and its query, which may be a secret, too. It doesn't
// parse the address: a password with an unescaped slash would pass for a port and a path.
func URL(address string) string {
	scheme := ""
	if name, rest, ok := strings.Cut(address, "://"); ok && !strings.ContainsAny(name, ":@?") {
		scheme, address = name+"://", rest
	}
	begin, end := strings.LastIndex(address, "@")+1, strings.IndexAny(address+"?", "?#")
	if begin > end {
		return scheme + "..."
	}
	return scheme + address[begin:end]
}

// Error redacts the URL in an error of net/http or net/url.
func Error(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return &url.Error{Op: e.Op, URL: URL(e.URL), Err: e.Err}
	}
	return err
}
