package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
)

// The window's size while a view loads, and the margin below a picture's last card.
const width, height, margin = 1280, 800, 14

// browser is Chromium at the web UI of one host.
type browser struct {
	ctx     context.Context
	close   func()
	timeout time.Duration // of each step
	origin  string
}

func newBrowser(ctx context.Context, timeout time.Duration) (*browser, error) {
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.IgnoreCertErrors,
		chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-lcd-text", true),
		chromedp.Flag("lang", "en-US"), chromedp.WSURLReadTimeout(timeout))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // Chromium doesn't start as root otherwise
	}
	ctx, endProcess := chromedp.NewExecAllocator(ctx, options...)
	ctx, endTab := chromedp.NewContext(ctx)
	b := &browser{ctx: ctx, timeout: timeout, close: func() { endTab(); endProcess() }}
	err := chromedp.Do(ctx, lightAndStill)
	if errors.Is(err, exec.ErrNotFound) {
		err = errors.New("install the package chromium")
	}
	if err != nil {
		b.close()
		return nil, fmt.Errorf("starting Chromium: %w", err)
	}
	return b, nil
}

func lightAndStill(ctx context.Context, t *chromedp.Target) (none chromedp.Void, err error) {
	_, err = cdp.Call(ctx, t, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
		{Name: "prefers-color-scheme", Value: "light"}, {Name: "prefers-reduced-motion", Value: "reduce"},
	}})
	return none, err
}

// origin is the URL of a host's web UI, whose address may have been copied from a browser.
func origin(address string) string {
	address = strings.TrimPrefix(strings.ToLower(strings.TrimSpace(address)), "https://")
	address, _, _ = strings.Cut(address, "/")
	if _, _, err := net.SplitHostPort(address); err != nil {
		address = net.JoinHostPort(strings.Trim(address, "[]"), strconv.Itoa(api.Port))
	}
	return "https://" + address
}

func (b *browser) logIn(address, password string) error {
	if b.origin == origin(address) {
		return nil
	}
	ctx, cancel := context.WithTimeout(b.ctx, b.timeout)
	defer cancel()
	b.origin = origin(address)
	field := chromedp.CSS("#password")
	err := chromedp.Do(ctx, chromedp.Navigate(b.origin+"/"), chromedp.WaitVisible(field), chromedp.SendKeys(field, password+"\r"))
	var answer string
	if err == nil {
		answer, err = chromedp.Run(ctx, chromedp.Poll[string](
			`document.querySelector('#page').checkVisibility() ? 'ok' : document.querySelector('#login .error').textContent`,
			chromedp.WithPollingTimeout(b.timeout)))
	}
	if err == nil && answer != "ok" {
		err = errors.New(answer)
	}
	if err != nil {
		return fmt.Errorf("logging in at %s: %w", b.origin, err)
	}
	return nil
}

// awaitStatus waits until the status, read in the browser's session, is as wanted.
func (b *browser) awaitStatus(what string, wanted func(api.Status) bool) error {
	ctx, cancel := context.WithTimeout(b.ctx, b.timeout)
	defer cancel()
	read := chromedp.Evaluate[api.Status](
		`fetch('/v1/status', {headers: {'Duet-Page': '1'}}).then((r) => r.json())`, chromedp.EvalAwaitPromise)
	var last api.Status
	for {
		if s, err := chromedp.Run(ctx, read); err == nil {
			if last = s; wanted(s) {
				return nil
			}
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w; the status is %q", what, ctx.Err(), last.Sentence)
		case <-time.After(time.Second):
		}
	}
}

// shoot loads a view anew, waits until it shows an element for each selector, and returns a PNG.
func (b *browser) shoot(view string, selectors []string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(b.ctx, b.timeout)
	defer cancel()
	err := chromedp.Do(ctx, chromedp.Navigate("about:blank"), chromedp.EmulateViewport(width, height),
		chromedp.Navigate(b.origin+"/#"+view))
	if err != nil {
		return nil, err
	}
	_, err = chromedp.Run(ctx, chromedp.PollFunction[bool](
		`(all) => all.every((s) => [...document.querySelectorAll(s)].some((e) => e.checkVisibility()))`,
		chromedp.WithPollingArgs(selectors), chromedp.WithPollingInterval(200*time.Millisecond),
		chromedp.WithPollingTimeout(b.timeout)))
	if err != nil {
		after, cancel := context.WithTimeout(b.ctx, 5*time.Second)
		defer cancel()
		headline, _ := chromedp.Run(after, chromedp.Evaluate[string](`document.querySelector('#sentence').textContent`))
		return nil, fmt.Errorf("waiting for %s: %w; the web UI says %q", strings.Join(selectors, ", "), err, headline)
	}
	// The picture ends with the lowest card that has something to show.
	bottom, err := chromedp.Run(ctx, chromedp.PollFunction[float64](
		`(all) => Math.max(...all.map((s) => document.querySelector(s).closest('section').getBoundingClientRect().bottom))`,
		chromedp.WithPollingArgs(selectors), chromedp.WithPollingTimeout(b.timeout)))
	if err == nil {
		err = chromedp.Do(ctx, chromedp.EmulateViewport(width, int64(bottom)+margin))
	}
	if err != nil {
		return nil, err
	}
	return chromedp.Run(ctx, chromedp.CaptureScreenshot())
}
