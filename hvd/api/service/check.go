package service

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
)

// maxFindings bounds what a program may answer to a check, in bytes.
const maxFindings = 64 << 10

// Check asks the programs beside the daemon what they add to the host's check of itself: GET /v1/NAME/check, an array of
// api.Finding. Those that aren't there, or answer anything else, add nothing.
func Check(ctx context.Context, dir string) (list []api.Finding) {
	for _, name := range Names {
		if found, err := get[[]api.Finding](ctx, dir, name, "/check"); err == nil {
			list = append(list, found...)
		}
	}
	return list
}

// Update asks the update service for its state.
func Update(ctx context.Context, dir string) (api.Update, error) {
	return get[api.Update](ctx, dir, "update", "")
}

// HostDisks asks the install service for the host's disks.
func HostDisks(ctx context.Context, dir string) ([]api.HostDisk, error) {
	return get[[]api.HostDisk](ctx, dir, "install", "")
}

// get reads /v1/NAME, followed by path, from the service of that name.
func get[T any](ctx context.Context, dir, name, path string) (out T, err error) {
	client := &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", Socket(dir, name))
		},
		DisableKeepAlives: true,
	}}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+name+"/v1/"+name+path, nil)
	if err != nil {
		return out, err
	}
	a, err := client.Do(r)
	if err != nil {
		return out, err
	}
	defer a.Body.Close()
	if a.StatusCode != http.StatusOK {
		return out, api.ReadError(a)
	}
	err = json.NewDecoder(io.LimitReader(a.Body, maxFindings)).Decode(&out)
	return out, err
}
