package lab

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/lab/qemu"
)

// Stop freezes the host's CPU; Cont lets it go on.
func (h *Host) Stop(ctx context.Context) error { return h.withMachine(ctx, (*qemu.Machine).Stop) }

// Cont undoes Stop.
func (h *Host) Cont(ctx context.Context) error { return h.withMachine(ctx, (*qemu.Machine).Cont) }

// Reset presses the host's reset button.
func (h *Host) Reset(ctx context.Context) error { return h.withMachine(ctx, (*qemu.Machine).Reset) }

func (h *Host) withMachine(ctx context.Context, do func(*qemu.Machine, context.Context) error) error {
	m := h.Machine()
	if m == nil {
		return fmt.Errorf("host %s is off, or not in QEMU", h.cfg.Name)
	}
	return do(m, ctx)
}

// freezer is a machine that can be stopped from outside while its clock goes on.
type freezer interface {
	Freeze() error
	Thaw() error
	Throttle(ctx context.Context, share float64) error
}

func (h *Host) withFreezer(do func(freezer) error) error {
	m, ok := h.lastBooted().(freezer)
	if !ok {
		return fmt.Errorf("host %s is off, or in Bochs", h.cfg.Name)
	}
	return do(m)
}

// Freeze stops the host's QEMU itself, or a native host's programs; its clock goes on.
func (h *Host) Freeze(context.Context) error { return h.withFreezer(freezer.Freeze) }

// Thaw undoes Freeze.
func (h *Host) Thaw(context.Context) error { return h.withFreezer(freezer.Thaw) }

// Throttle lets the host run for a share of the time, between 0 and 1, until ctx ends.
func (h *Host) Throttle(ctx context.Context, share float64) error {
	return h.withFreezer(func(m freezer) error { return m.Throttle(ctx, share) })
}

// FlipBits changes a bit wherever the host's memory has text, and returns in how many places.
func (h *Host) FlipBits(text []byte) (n int, err error) {
	err = h.withMachine(context.Background(), func(m *qemu.Machine, _ context.Context) error {
		n, err = m.FlipBits(text)
		return err
	})
	return n, err
}

// Panic has the host's kernel panic. It boots again by itself, 10 s later.
func (h *Host) Panic(ctx context.Context) error { return h.sysRq(ctx, 'c') }

// KillLargest has the host's kernel kill the process with the most memory, as if it had run out of it.
// On a native host that is the process of a VM.
func (h *Host) KillLargest(ctx context.Context) error {
	if m := h.Native(); m != nil {
		return m.Do(native.KillVM)
	}
	return h.sysRq(ctx, 'f')
}

func (h *Host) sysRq(ctx context.Context, key byte) error {
	return h.withMachine(ctx, func(m *qemu.Machine, ctx context.Context) error { return m.SysRq(ctx, key) })
}

// xsrfCookie is gokrazy's, whose value must come in the form as well.
const xsrfCookie = "gokrazy_xsrf"

// KillProgram kills one of the host's programs, such as /user/hvd, by SIGKILL; gokrazy starts it again.
func (h *Host) KillProgram(ctx context.Context, path string) error {
	if m := h.Native(); m != nil && path == "/user/hvd" {
		return m.Do(native.KillDaemon)
	}
	// Any number will do as long as both are the same.
	form := url.Values{"path": {path}, "signal": {"kill"}, "xsrftoken": {"1"}}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+h.IP()+"/restart", strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	req.SetBasicAuth("gokrazy", h.lab.Password)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.AddCookie(&http.Cookie{Name: xsrfCookie, Value: "1"})
	client := h.Client()
	client.CheckRedirect = func(next *http.Request, _ []*http.Request) error {
		if next.Method == http.MethodPost { // to TLS
			return nil
		}
		return http.ErrUseLastResponse
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusBadRequest {
		b, _ := io.ReadAll(io.LimitReader(resp.Body, maxPage)) // whatever it says
		return fmt.Errorf("host %s doesn't kill %s: %s: %s", h.cfg.Name, path, resp.Status, strings.TrimSpace(string(b)))
	}
	return nil
}
