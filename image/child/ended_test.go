package child

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"testing"

	"golang.org/x/sys/unix"
)

// TestBrokenPipes has a program break a pipe of its own a hundred times, which must not end it. Then its output is closed, which must.
func TestBrokenPipes(t *testing.T) {
	if os.Getenv("DUET_TEST_BREAKS_PIPES") != "" {
		os.Exit(breakPipes())
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=TestBrokenPipes$")
	cmd.Env = append(os.Environ(), "DUET_TEST_BREAKS_PIPES=1")
	out, errOut := cmd.StdoutPipe()
	in, errIn := cmd.StdinPipe()
	if err := errors.Join(errOut, errIn, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "ended by: <nil>\n" {
		t.Errorf("after pipes of its own broke, the program says %q, %v", line, err)
	}
	if err := errors.Join(out.Close(), in.Close(), cmd.Wait()); err != nil {
		t.Errorf("after its output was closed: %v", err)
	}
}

// breakPipes is that program, and returns its exit code.
func breakPipes() int {
	ctx, stop := UntilEnded()
	defer stop()
	delivered := make(chan os.Signal, 1)
	signal.Notify(delivered, unix.SIGPIPE)
	r, w, err := os.Pipe()
	if err != nil || r.Close() != nil {
		return 2
	}
	for range 100 {
		if _, err := w.WriteString("x"); !errors.Is(err, unix.EPIPE) {
			return 3
		}
		<-delivered
	}
	fmt.Println("ended by:", context.Cause(ctx))
	_, _ = io.Copy(io.Discard, os.Stdin) // until the test has closed the output
	fmt.Println("to nobody")
	<-ctx.Done()
	return 0
}
