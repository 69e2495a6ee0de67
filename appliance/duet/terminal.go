package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"golang.org/x/term"
)

// scripted is standard input of a command that a script runs, which may be a terminal all the same.
type scripted struct{ *os.File }

// terminalFd returns the descriptor of a stream that is a terminal.
func terminalFd(stream any) (fd int, ok bool) {
	f, ok := stream.(interface{ Fd() uintptr })
	if !ok {
		return 0, false
	}
	return int(f.Fd()), term.IsTerminal(int(f.Fd()))
}

func terminal(stream any) bool {
	_, ok := terminalFd(stream)
	return ok
}

// readSecret prompts for a secret without echo. Without a terminal it reads the input's next line.
func (e env) readSecret(ctx context.Context, prompt string) (string, error) {
	fd, ok := terminalFd(e.in)
	if !ok {
		return readLine(ctx, e.in)
	}
	state, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	defer term.Restore(fd, state) // after Ctrl-C, too, when ReadPassword hasn't returned
	fmt.Fprint(e.notes, prompt)
	defer fmt.Fprintln(e.notes)
	return awaitInput(ctx, func() []byte {
		secret, _ := term.ReadPassword(fd) // the end of the input is an empty answer
		return secret
	})
}

// readLine reads a line, and not a byte beyond it. The last line may have no end.
func readLine(ctx context.Context, in io.Reader) (string, error) {
	return awaitInput(ctx, func() (line []byte) {
		for b := make([]byte, 1); len(line) < api.MaxBody; {
			n, err := in.Read(b)
			if n > 0 && b[0] != '\n' {
				line = append(line, b[0])
			} else if n > 0 || err != nil {
				break
			}
		}
		return line
	})
}

// awaitInput returns the line that read returns. When ctx ends, the read goes on: the program is
// about to end then, too.
func awaitInput(ctx context.Context, read func() []byte) (string, error) {
	typed := make(chan []byte, 1)
	go func() { typed <- read() }()
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case line := <-typed:
		return strings.TrimSuffix(string(line), "\r"), nil
	}
}
