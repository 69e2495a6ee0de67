package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
	"github.com/duet-ft/duet/hvd/proxy"
)

// A range whose answer breaks off is asked for so often, with a pause that grows by so much.
const (
	rangeTries = 4
	rangePause = time.Second
)

// webFile is a file of a web server's, read in ranges (RFC 9110, section 14). A host has no room to keep it.
type webFile struct {
	url     *url.URL
	client  *http.Client // nil: the usual one
	found   *url.URL     // behind all redirections
	size    int64
	version string // by which it is known to be the same still
}

// openWeb opens a URL. Its name for people is without password and query, which may be secrets.
func openWeb(ctx context.Context, far *formats.Far, address string) (name string, file pieces.File, beside formats.Beside, err error) {
	u, err := url.Parse(strings.TrimSpace(address))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return "", nil, nil, errors.New("expected a URL such as http://files.example/server.ova")
	}
	open := func(f *webFile) (pieces.File, error) {
		if _, _, err := f.ask(ctx, 0, 1); err != nil {
			return nil, err
		}
		return far.File(f.size, func(at int64, n int) ([]byte, error) { return f.fetch(ctx, at, n) }), nil
	}
	name = (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String()
	first := &webFile{url: u}
	if file, err = open(first); err != nil {
		return "", nil, nil, fmt.Errorf("%s: %w", name, err)
	}
	base := *first.found
	if base.Scheme == u.Scheme && base.Host == u.Host {
		base.User = u.User
	}
	return name, file, func(name string) (pieces.File, error) {
		return open(&webFile{url: base.ResolveReference(&url.URL{Path: "./" + name})})
	}, nil
}

// fetch returns n bytes, though the server or the network may fail for a moment.
func (f *webFile) fetch(ctx context.Context, at int64, n int) ([]byte, error) {
	for try := 1; ; try++ {
		b, passing, err := f.ask(ctx, at, n)
		if !passing || try == rangeTries {
			return b, err
		}
		select {
		case <-time.After(time.Duration(try) * rangePause):
		case <-ctx.Done():
			return nil, err
		}
	}
}

// ask asks once, and learns the file's size from the first answer. passing says that the error may not come again.
func (f *webFile) ask(ctx context.Context, at int64, n int) (b []byte, passing bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, bodyTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, f.url.String(), nil)
	if err != nil {
		return nil, false, err
	}
	span := fmt.Sprintf("%d-%d", at, at+int64(n)-1)
	r.Header.Set("Range", "bytes="+span)
	r.Header.Set("Accept-Encoding", "identity") // ranges count the bytes that are sent
	a, err := cmp.Or(f.client, proxy.Client).Do(r)
	if err != nil {
		return nil, true, fmt.Errorf("this host can't get it: %v", cmp.Or(errors.Unwrap(err), err)) // without the URL, and never as the end of a file
	}
	defer a.Body.Close()
	total, asked := strings.CutPrefix(a.Header.Get("Content-Range"), "bytes "+span+"/")
	size, unknown := strconv.ParseUint(total, 10, 62)
	version := a.Header.Get("Etag") + " " + a.Header.Get("Last-Modified")
	switch {
	case a.StatusCode == http.StatusNotFound:
		return nil, false, absent("the server answers 404 Not Found")
	case a.StatusCode/100 != 2:
		return nil, a.StatusCode/100 == 5, fmt.Errorf("the server answers %d %s", a.StatusCode, http.StatusText(a.StatusCode))
	case a.StatusCode != http.StatusPartialContent || !asked || unknown != nil:
		return nil, false, errors.New("the server sends it only as a whole, and a host reads it in parts: download it, and choose the file")
	case f.found == nil:
		f.found, f.size, f.version = a.Request.URL, int64(size), version
	case f.size != int64(size) || f.version != version:
		return nil, false, errors.New("the file has changed on the server while it was read")
	}
	b = make([]byte, n)
	if _, err := io.ReadFull(a.Body, b); err != nil {
		return nil, true, fmt.Errorf("the download broke off behind byte %d: %v", at, err) // not wrapped: it is no end of the file
	}
	return b, false, nil
}
