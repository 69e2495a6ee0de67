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

	"github.com/duet-ft/duet/hvd/daemon/internal/esxi"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
	"github.com/duet-ft/duet/hvd/proxy"
)

// A range whose answer breaks off is asked for so often, with a pause that grows by so much.
const (
	rangeTries = 4
	rangePause = time.Second
)

var (
	errSlow            = errors.New("the line is too slow, or the server has stalled")
	errChangedOnServer = errors.New("the file has changed on the server while it was read")
)

// webTransport returns one that keeps a connection open for each concurrent request. Tests replace it.
var webTransport = func() *http.Transport {
	t := proxy.Transport()
	t.MaxIdleConnsPerHost = requestsAtOnce + 1
	return t
}

// statusError is an answer other than the file.
type statusError int

func (s statusError) Error() string {
	return fmt.Sprintf("the server answers %d %s", int(s), http.StatusText(int(s)))
}

// webFile is a file of a web server's, read in ranges (RFC 9110, section 14). A host has no room to keep it.
type webFile struct {
	url     *url.URL
	client  *http.Client
	limit   *throttle // shared by the files of a server
	found   *url.URL  // behind all redirections
	size    int64
	version string // by which it is known to be the same still
}

// openWeb opens a URL. Its name for people is without password and query, which may be secrets.
func openWeb(ctx context.Context, far *formats.Far, address string) (name string, file pieces.File, beside formats.Beside, err error) {
	u, err := url.Parse(strings.TrimSpace(address))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return "", nil, nil, errors.New("expected a URL such as http://files.example/server.ova")
	}
	client, limit := &http.Client{Transport: webTransport()}, newThrottle()
	context.AfterFunc(ctx, client.CloseIdleConnections)
	open := func(f *webFile) (pieces.File, error) {
		f.client, f.limit = client, limit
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
	far.Ahead = true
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

// ask makes a request, and repeats it only while the server is busy. passing reports that the error
// may not come again. Once it has succeeded, it may be called concurrently.
func (f *webFile) ask(ctx context.Context, at int64, n int) (b []byte, passing bool, err error) {
	err = f.limit.do(ctx, func() (err error) {
		ctx, cancel := context.WithTimeoutCause(ctx, bodyTimeout, errSlow)
		defer cancel()
		if b, passing, err = f.get(ctx, at, n); err != nil && context.Cause(ctx) == errSlow {
			err = fmt.Errorf("%d bytes didn't arrive within %v: %w", n, bodyTimeout, errSlow)
		}
		return err
	})
	return b, passing, err
}

// get makes one request, and learns the file's size from the first answer.
func (f *webFile) get(ctx context.Context, at int64, n int) (b []byte, passing bool, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, f.url.String(), nil)
	if err != nil {
		return nil, false, err
	}
	span := fmt.Sprintf("%d-%d", at, at+int64(n)-1)
	r.Header.Set("Range", "bytes="+span)
	r.Header.Set("Accept-Encoding", "identity") // ranges count the bytes that are sent
	a, err := f.client.Do(r)
	if err != nil {
		return nil, true, fmt.Errorf("this host can't get it: %v", cmp.Or(errors.Unwrap(err), err)) // without the URL, and never as the end of a file
	}
	defer a.Body.Close()
	total, asked := strings.CutPrefix(a.Header.Get("Content-Range"), "bytes "+span+"/")
	size, unknown := strconv.ParseUint(total, 10, 62)
	version := a.Header.Get("Etag") + " " + a.Header.Get("Last-Modified")
	// ESXi answers a range that covers the whole file as if there were none (RFC 9110, section 14.2).
	whole := a.StatusCode == http.StatusOK && at == 0 && (a.ContentLength == int64(n) || a.ContentLength < 0 && f.size == int64(n))
	if whole {
		size = uint64(n)
	}
	switch busy, isBusy := esxi.IsBusy(a); {
	case isBusy:
		return nil, true, busy
	case a.StatusCode == http.StatusNotFound:
		return nil, false, absent("the server answers 404 Not Found")
	case a.StatusCode/100 != 2:
		return nil, a.StatusCode/100 == 5, statusError(a.StatusCode)
	case !whole && (a.StatusCode != http.StatusPartialContent || !asked || unknown != nil):
		return nil, false, errors.New("the server sends it only as a whole, and a host reads it in parts: download it, and choose the file")
	case f.found == nil:
		f.found, f.size, f.version = a.Request.URL, int64(size), version
	case f.size != int64(size) || f.version != version:
		return nil, false, errChangedOnServer
	}
	b = make([]byte, n)
	if _, err := io.ReadFull(a.Body, b); err != nil {
		return nil, true, fmt.Errorf("the download broke off behind byte %d: %v", at, err) // not wrapped: it is no end of the file
	}
	// Reading to the end also frees the connection for the next request.
	if more, _ := io.ReadFull(a.Body, make([]byte, 1)); more > 0 {
		return nil, false, errChangedOnServer
	}
	return b, false, nil
}
