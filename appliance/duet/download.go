package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const (
	// downloadTries is how often in a row a download is taken up again without getting a byte further.
	downloadTries = 5
	// downloadPause is the time between two of these tries.
	downloadPause = time.Second
)

// webAddress returns the URL that a word of the command line is, or nil for a file's name.
func webAddress(word string) (*url.URL, error) {
	scheme, _, ok := strings.Cut(word, "://")
	if !ok || strings.Contains(scheme, "/") {
		return nil, nil
	}
	u, err := url.Parse(word)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, fmt.Errorf("%w: expected a URL such as http://files.example/server.ova; other servers' files come by a pipe, with - for FILE", errUsage)
	}
	return u, nil
}

// shownAddress is a URL without its password and its query, which may be a secret, too.
func shownAddress(u *url.URL) string {
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String()
}

// besideAddress is the URL of a file in the same directory of the same server.
func besideAddress(u *url.URL, name string) *url.URL {
	return u.ResolveReference(&url.URL{Path: "./" + name})
}

// download is a file of a web server's, read in order. When the connection breaks or falls silent, it asks for the rest (RFC 9110, section 14).
type download struct {
	size  int64    // in bytes, or -1
	found *url.URL // where the file is, behind all redirections

	ctx     context.Context
	url     *url.URL
	silence time.Duration
	version string // by which the server knows that the file is still the same; "": it can't be resumed
	at      int64
	body    io.ReadCloser
	cancel  context.CancelCauseFunc // of the body
	err     error                   // what ended the download for good
}

// startDownload asks for a file. silence is how long its server may send nothing. The download ends with ctx.
func startDownload(ctx context.Context, u *url.URL, silence time.Duration) (*download, error) {
	d := &download{ctx: ctx, url: u, silence: silence}
	a, err := d.ask(nil)
	if err == nil && a.StatusCode != http.StatusOK {
		err = errors.Join(fmt.Errorf("the server answers %d %s", a.StatusCode, http.StatusText(a.StatusCode)), d.Close())
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", shownAddress(u), err)
	}
	d.size, d.version, d.found = a.ContentLength, versionOf(a), a.Request.URL
	if d.found.Scheme == u.Scheme && d.found.Host == u.Host {
		d.found.User = u.User
	}
	return d, nil
}

// versionOf tells one content of a file from another, or is "".
func versionOf(a *http.Response) string {
	if tag := a.Header.Get("Etag"); tag != "" && !strings.HasPrefix(tag, "W/") { // a weak tag doesn't vouch for each byte
		return tag
	}
	return a.Header.Get("Last-Modified")
}

// ask sends a request, whose answer's body is read from then on.
func (d *download) ask(header http.Header) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(d.ctx)
	d.cancel = cancel
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, d.url.String(), nil)
	if err != nil {
		return nil, err
	}
	if header != nil {
		r.Header = header
	}
	r.Header.Set("Accept-Encoding", "identity") // ranges count the bytes that are sent
	defer d.watch().Stop()
	a, err := http.DefaultClient.Do(r)
	if withURL := (*url.Error)(nil); errors.As(err, &withURL) {
		return nil, withURL.Err
	}
	if err == nil {
		d.body = a.Body
	}
	return a, err
}

// watch ends the present request, unless it is stopped in time.
func (d *download) watch() *time.Timer {
	cancel := d.cancel
	return time.AfterFunc(d.silence, func() { cancel(fmt.Errorf("the server has sent nothing for %v", d.silence)) })
}

// Read implements io.Reader.
func (d *download) Read(p []byte) (int, error) {
	for try := 0; d.err == nil; try++ {
		timer := d.watch()
		n, err := d.body.Read(p)
		timer.Stop()
		d.at += int64(n)
		switch {
		case n > 0 || err == nil: // the next call gets the error again
			return n, nil
		case err == io.EOF && d.at >= d.size:
			d.err = io.EOF
		case try == downloadTries || d.version == "" || d.ctx.Err() != nil:
			d.err = fmt.Errorf("the download broke off at byte %d: %v", d.at, err) // not wrapped: it is no end of the file
		default:
			d.err = d.resume(try)
		}
	}
	return 0, d.err
}

// resume asks for the rest of the file. If the server isn't reached, the body that has failed stays, for the next try.
func (d *download) resume(try int) error {
	_ = d.Close() // it has failed already
	select {
	case <-time.After(time.Duration(try) * downloadPause):
	case <-d.ctx.Done():
	}
	a, err := d.ask(http.Header{"Range": {fmt.Sprintf("bytes=%d-", d.at)}, "If-Range": {d.version}})
	if err != nil {
		return nil
	}
	if a.StatusCode >= http.StatusInternalServerError { // it may be restarting
		d.body = failed{errors.Join(fmt.Errorf("the server answers %d", a.StatusCode), d.Close())}
		return nil
	}
	// A server that doesn't know If-Range sends the rest of whatever the file is now.
	sent := a.Header.Get("Content-Range")
	if a.StatusCode != http.StatusPartialContent || versionOf(a) != d.version || !strings.HasPrefix(sent, fmt.Sprintf("bytes %d-", d.at)) ||
		d.size >= 0 && !strings.HasSuffix(sent, fmt.Sprintf("/%d", d.size)) {
		return fmt.Errorf("the download broke off at byte %d, and the server doesn't send the rest: the file has changed, or is sent only as a whole", d.at)
	}
	return nil
}

// failed is the body of an answer that has no part of the file.
type failed struct{ err error }

func (f failed) Read([]byte) (int, error) { return 0, f.err }
func (f failed) Close() error             { return nil }

// Close implements io.Closer.
func (d *download) Close() error {
	defer d.cancel(nil)
	return d.body.Close()
}
