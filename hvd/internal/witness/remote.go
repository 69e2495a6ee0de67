package witness

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

// dialer gives up early, as TCP's growing pauses would miss a witness that has returned.
var dialer = net.Dialer{Timeout: 2 * time.Second}

// remote is a register of duet witness. Each call has a connection of its own, so a read that hangs
// doesn't hold up a swap. The transport has no proxy.
type remote struct {
	url       url.URL
	transport *http.Transport
	err       error // of the settings
}

func newRemote(address, code string, volume core.ID) *remote {
	if _, _, err := net.SplitHostPort(address); err != nil {
		address = net.JoinHostPort(strings.Trim(address, "[]"), api.WitnessPort)
	}
	config, err := api.WitnessTLS(code, false)
	return &remote{
		url: url.URL{Scheme: "https", Host: address, Path: api.WitnessPath + hex.EncodeToString(volume[:])},
		transport: &http.Transport{
			TLSClientConfig: config, DialContext: dialer.DialContext, TLSHandshakeTimeout: 5 * time.Second,
		},
		err: err,
	}
}

func (r *remote) String() string                     { return r.url.Host }
func (r *remote) close()                             { r.transport.CloseIdleConnections() }
func (r *remote) vacate(context.Context, bool) error { return nil }

func (r *remote) read(ctx context.Context) ([]byte, error) {
	_, block, err := r.call(ctx, http.MethodGet, nil, 3*time.Second)
	return block, err
}

func (r *remote) swap(ctx context.Context, old, new []byte) (bool, []byte, error) {
	return r.call(ctx, http.MethodPost, slices.Concat(old, new), 10*time.Second)
}

// probe is rare, since that computer may write to an SD card.
func (r *remote) probe(ctx context.Context, block []byte) (time.Duration, error) {
	_, _, err := r.swap(ctx, block, block)
	return time.Minute, err
}

func (r *remote) call(ctx context.Context, method string, body []byte, limit time.Duration) (ok bool, block []byte, err error) {
	if r.err != nil {
		return false, nil, r.err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errors.New("it doesn't answer"))
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, r.url.String(), bytes.NewReader(body))
	if err != nil {
		return false, nil, errors.New("expected an address such as 192.0.2.7:" + api.WitnessPort)
	}
	req.Header["Idempotency-Key"] = nil // lets net/http repeat a swap on a new connection
	resp, err := r.transport.RoundTrip(req)
	if err != nil {
		r.close() // the other connections are likely dead as well
		return false, nil, err
	}
	defer resp.Body.Close()
	block, err = io.ReadAll(io.LimitReader(resp.Body, 2*api.WitnessBlockBytes))
	ok = resp.StatusCode == http.StatusOK
	switch {
	case err != nil:
		return false, nil, err
	case !ok && resp.StatusCode != http.StatusConflict:
		return false, nil, fmt.Errorf("it answers %d: %s", resp.StatusCode, api.OneLine(string(block)))
	case len(block) != api.WitnessBlockBytes:
		return false, nil, fmt.Errorf("it answers with a block of %d bytes", len(block))
	}
	return ok, block, nil
}
