package server

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
)

// picky looks at the beginning of an image, and refuses it.
type picky struct{ fake }

func (p *picky) ImportDisk(_ context.Context, _, _ string, image io.Reader, _ int64, _ int) (api.Disk, error) {
	if _, err := io.ReadFull(image, make([]byte, 512)); err != nil {
		return api.Disk{}, err
	}
	return api.Disk{}, api.Errorf(http.StatusConflict, "it is a VMDK file")
}

// endless is an image without an end.
type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

// TestReason sends what the host refuses while it is still being sent, to the daemon and to a program beside it: the client must
// always learn the reason, and not that the connection broke.
func TestReason(t *testing.T) {
	p := &picky{fake{services: t.TempDir()}}
	l, err := service.Listen(p.services, "update")
	if err != nil {
		t.Fatal(err)
	}
	program := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.ReadFull(r.Body, make([]byte, 512)); err != nil {
			t.Error(err)
		}
		api.WriteError(w, api.Errorf(http.StatusConflict, "it is no bundle"))
	})}
	go program.Serve(l)
	defer program.Close()
	addr, key := serveBackend(t, p, p.services, token)
	c := api.Dial(api.Config{Address: addr, Token: token, Fingerprint: api.Fingerprint(public(key))})
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	const size = 100 << 30
	others := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	defer others.CloseIdleConnections()
	plain := func(path string) func() error {
		return func() error {
			r, err := http.NewRequestWithContext(ctx, http.MethodPut, "https://"+addr+path, endless{})
			if err != nil {
				return err
			}
			r.ContentLength = size
			r.Header.Set("Authorization", "Bearer "+token)
			a, err := others.Do(r)
			if err != nil {
				return err
			}
			defer a.Body.Close()
			return api.ReadError(a)
		}
	}
	for name, x := range map[string]struct {
		send func() error
		want string
	}{
		"image":                    {func() error { return c.ImportDisk(ctx, "db", "root", endless{}, size) }, "it is a VMDK file"},
		"image of unknown size":    {func() error { return c.ImportDisk(ctx, "db", "root", endless{}, -1) }, "it is a VMDK file"},
		"bundle":                   {func() error { _, err := c.SendUpdate(ctx, endless{}, size, false); return err }, "it is no bundle"},
		"image of another client":  {plain("/v1/vms/db/disks/root/content"), "it is a VMDK file"},
		"bundle of another client": {plain("/v1/update"), "it is no bundle"},
	} {
		wrong := map[string]int{}
		for range 30 {
			if err := x.send(); err == nil || err.Error() != x.want {
				wrong[api.OneLine(err.Error())]++
			}
		}
		if len(wrong) > 0 {
			t.Errorf("%s: in place of the reason: %v", name, wrong)
		}
	}
}
