// Package hostconsole is the dialog at a host's screen or serial line that sets its address, for a
// network without a DHCP server.
//
// # Place
//
// Package monitor runs it on each console that hvd/daemon/platform opens. It changes the address
// through the host's own API, as any other client would.
package hostconsole

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
)

// Hint is the last line of a host's screen.
const Hint = "No DHCP server, or another address? Press Enter to type one.\n"

const (
	// tries is how often a question is asked before the dialog ends.
	tries = 5
	// idleLimit ends an abandoned dialog, so that nobody else can use its login.
	idleLimit = 2 * time.Minute
	// restartTime is how long failures to confirm are hidden, as a change restarts the API.
	restartTime = 10 * time.Second
	// writeLimit bounds a write: a serial line may be held up.
	writeLimit = 10 * time.Second
	// pause separates two attempts to confirm. It also separates two dialogs, so that a serial line
	// that echoes can't keep the host busy.
	pause = time.Second
)

// Line is a console that neither echoes nor edits what is typed.
type Line interface {
	io.ReadWriteCloser
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
}

// Settings is the part of [api.Client] that the dialog needs.
type Settings interface {
	ChangeSettings(context.Context, json.RawMessage, api.SettingsChange) (api.Settings, error)
	ConfirmSettings(ctx context.Context, host string) (api.Settings, error)
}

type Host struct {
	Settings Settings
	// Screen returns the host's screen, and whether that shows the password.
	Screen func() (text string, showsPassword bool)
	// Authenticate checks a password, and limits guessing.
	Authenticate func(password string) error
}

// Serve runs a dialog each time Enter is pressed, until ctx ends or line fails. It closes line.
//
// A new address restarts the daemon's API, and so ends ctx. Serve therefore outlives ctx, for
// [api.ConfirmWithin] at most, to confirm a change that it has begun.
func (h Host) Serve(ctx context.Context, line Line) error {
	defer line.Close()
	k := &keys{line: line}
	for {
		t := term.NewTerminal(k, "")
		keepOpen := context.AfterFunc(ctx, func() { line.Close() })
		if err := k.awaitEnter(); err != nil {
			keepOpen()
			return err
		}
		a, gaveUp := h.dialog(t)
		if !keepOpen() {
			return ctx.Err()
		}
		outcome := "The address stays as it was."
		if gaveUp == nil {
			outcome = h.apply(context.WithoutCancel(ctx), t, a)
		}
		if ctx.Err() == nil {
			screen, _ := h.Screen() // the dialog may have scrolled it away
			fmt.Fprint(t, screen)
		}
		fmt.Fprintf(t, "\n%s\n", api.OneLine(outcome))
		if !supervise.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

var errCancelled = errors.New("cancelled")

// dialog asks for an address. An error means that the user gave up.
func (h Host) dialog(t *term.Terminal) (a answers, err error) {
	fmt.Fprint(t, "\nSet this host's address. Ctrl-C cancels. The keyboard has the US layout.\n")
	if _, shown := h.Screen(); !shown {
		if err := ask(t, "Password: ", t.ReadPassword, required(h.Authenticate)); err != nil {
			return a, err
		}
	}
	read := func(prompt string) (string, error) {
		t.SetPrompt(prompt)
		defer t.SetPrompt("")
		line, err := t.ReadLine()
		return strings.TrimSpace(line), err
	}
	err = ask(t, "Address, such as 192.0.2.10/24, or dhcp: ", read, required(a.setAddress))
	if err == nil && a.address.IsValid() {
		if err = ask(t, "Gateway (Enter for none): ", read, a.setGateway); err == nil {
			err = ask(t, "DNS servers (Enter for none): ", read, a.setDNS)
		}
	}
	return a, err
}

// required makes an empty answer end the dialog.
func required(take func(string) error) func(string) error {
	return func(line string) error {
		if line == "" {
			return errCancelled
		}
		return take(line)
	}
}

// ask repeats a question until take accepts the answer, and prints each rejection.
func ask(t io.Writer, prompt string, read func(string) (string, error), take func(string) error) error {
	for range tries {
		line, err := read(prompt)
		if err != nil && !errors.Is(err, term.ErrPasteIndicator) {
			return err
		}
		if err = take(line); err == nil || errors.Is(err, errCancelled) {
			return err
		}
		fmt.Fprintf(t, "  %s\n", api.OneLine(err.Error()))
	}
	return errCancelled
}

// apply changes the settings and returns the outcome. It confirms the change itself, since a user
// at the console can't be cut off. The host refuses the confirmation if it has lost its volume.
func (h Host) apply(ctx context.Context, t io.Writer, a answers) string {
	ctx, cancel := context.WithTimeout(ctx, api.ConfirmWithin)
	defer cancel()
	s, err := h.Settings.ChangeSettings(ctx, a.patch(), api.SettingsChange{})
	if err != nil {
		return "The address stays as it was: " + err.Error()
	}
	what := "an address by DHCP"
	if a.address.IsValid() {
		what = "the address " + a.address.String()
	}
	if s.Waits != "" {
		waits := "This host takes " + what + " later, because " + s.Waits + "."
		if s.Unconfirmed != nil {
			waits += " Confirm it within two minutes after that has ended, in the web UI or by duet host confirm."
		}
		return waits
	}
	if s.Unconfirmed != nil && s.Unconfirmed.SecondsLeft == nil {
		return "This host takes " + what + " at its next restart. Confirm that within two minutes " +
			"of it, in the web UI or by duet host confirm."
	}
	for refusal, quiet := "", time.Now().Add(restartTime); s.Unconfirmed != nil; {
		if _, err = h.Settings.ConfirmSettings(ctx, ""); err == nil {
			break
		}
		if ctx.Err() == nil && err.Error() != refusal && time.Now().After(quiet) {
			refusal = err.Error()
			fmt.Fprintf(t, "  waiting: %s\n", api.OneLine(refusal))
		}
		if !supervise.Sleep(ctx, pause) {
			return "The change can't be confirmed, and is undone: " + cmp.Or(refusal, err.Error())
		}
	}
	if slices.ContainsFunc(s.Restart, func(field string) bool { return strings.HasPrefix(field, "static") }) {
		return "This host takes " + what + " at its next restart."
	}
	return "This host now takes " + what + "."
}

// keys is a Line for term.Terminal, with time limits. It reads single bytes, so that nothing typed
// ahead is lost between dialogs, and makes one Enter of CR, LF and CR LF.
type keys struct {
	line    Line
	afterCR bool
}

func (k *keys) next(deadline time.Time) (byte, error) {
	if err := k.line.SetReadDeadline(deadline); err != nil {
		return 0, err
	}
	for {
		var b [1]byte
		if _, err := io.ReadFull(k.line, b[:]); err != nil {
			return 0, err
		}
		afterCR := k.afterCR
		k.afterCR = b[0] == '\r'
		if b[0] != '\n' {
			return b[0], nil
		} else if !afterCR {
			return '\r', nil
		}
	}
}

func (k *keys) awaitEnter() error {
	for {
		if b, err := k.next(time.Time{}); err != nil || b == '\r' {
			return err
		}
	}
}

func (k *keys) Read(p []byte) (n int, err error) {
	if len(p) == 0 { // an escape sequence without an end has filled the terminal's buffer
		return 0, io.ErrShortBuffer
	}
	if p[0], err = k.next(time.Now().Add(idleLimit)); err != nil {
		return 0, err
	}
	return 1, nil
}

func (k *keys) Write(p []byte) (int, error) {
	if err := k.line.SetWriteDeadline(time.Now().Add(writeLimit)); err != nil {
		return 0, err
	}
	return k.line.Write(p)
}
