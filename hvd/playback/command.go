package playback

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"time"

	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/kvm"
)

// Usage is how the commands are called.
const Usage = `  hvd replay FILE [--to POSITION] [--core FILE] [--console] [--gdb ADDRESS]
                                            execute a recording again and compare all of it
  hvd replay FILE --screen POSITION [--png FILE]
                                            write what the guest's screen shows there, by default to screen-POSITION.png
  hvd log FILE [--summary]                  print a recording's log
`

// ErrUsage says that a command line isn't understood.
var ErrUsage = errors.New("wrong use")

// parse reads flags before and after one file name.
func parse(f *flag.FlagSet, args []string) (file string, err error) {
	f.SetOutput(io.Discard)
	for {
		if err := f.Parse(args); err != nil {
			return "", fmt.Errorf("%w: %w", ErrUsage, err)
		}
		if f.NArg() == 0 {
			break
		}
		if file != "" {
			return "", fmt.Errorf("%w: one recording at a time", ErrUsage)
		}
		file, args = f.Arg(0), f.Args()[1:]
	}
	if file == "" {
		return "", fmt.Errorf("%w: which recording?", ErrUsage)
	}
	return file, nil
}

// wanted is what a command line asks of a replay.
type wanted struct {
	file, core, picture, debugger string
	to                            uint64
	console                       bool
}

// toEnd is the position of a replay that isn't to stop before the end.
const toEnd = ^uint64(0)

func parseReplay(args []string) (w wanted, err error) {
	f := flag.NewFlagSet("replay", flag.ContinueOnError)
	f.Uint64Var(&w.to, "to", toEnd, "")
	f.StringVar(&w.core, "core", "", "")
	f.BoolVar(&w.console, "console", false, "")
	f.StringVar(&w.debugger, "gdb", "", "")
	f.StringVar(&w.picture, "png", "", "")
	screen := f.Uint64("screen", toEnd, "")
	if w.file, err = parse(f, args); err != nil {
		return w, err
	}
	if *screen != toEnd {
		if w.to != toEnd && w.to != *screen {
			return w, fmt.Errorf("%w: a replay ends where its picture is taken; take one of --to and --screen", ErrUsage)
		}
		w.to, w.picture = *screen, cmp.Or(w.picture, fmt.Sprintf("screen-%d.png", *screen))
	}
	switch {
	case w.debugger != "" && w.core != "":
		err = fmt.Errorf("%w: a core is written at the end of a replay, and a debugger has none; take one of --core and --gdb", ErrUsage)
	case w.debugger != "" && w.picture != "":
		err = fmt.Errorf("%w: a picture is taken at the end of a replay, and a debugger has none; take one of --screen and --gdb", ErrUsage)
	}
	return w, err
}

// write writes the files that are wanted of where the replay has ended.
func (w wanted) write(p *Player, out io.Writer) error {
	if w.core != "" {
		if err := p.WriteCore(w.core); err != nil {
			return err
		}
		fmt.Fprintf(out, "%s has the guest at position %d\n", w.core, p.Machine.Position())
	}
	if w.picture != "" {
		if err := p.WriteScreen(w.picture); err != nil {
			return err
		}
		fmt.Fprintf(out, "%s has the screen at position %d\n", w.picture, p.Machine.Position())
	}
	return nil
}

// Replay is the command of that name: args are what comes behind it.
func Replay(ctx context.Context, args []string, out io.Writer) error {
	w, err := parseReplay(args)
	if err != nil {
		return err
	}
	name := w.file
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	sys, err := kvm.Open()
	if err != nil {
		return err
	}
	defer sys.Close()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	p, err := Open(sys, file)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	defer p.Close()
	if w.console {
		p.Console = func(b []byte) { _, _ = out.Write(printable(b)) }
	}
	h := p.Head()
	fmt.Fprintf(out, "VM %s, recorded on host %s at %s, %d MiB of memory, from position %d on\n",
		h.VM, h.Host, h.Started.Format(time.RFC3339), p.Machine.Memory.RAM()>>20, p.Start)
	if w.to < p.Start {
		return fmt.Errorf("%w: the recording starts at position %d, behind %d", ErrUsage, p.Start, w.to)
	}
	defer p.Machine.KickWhen(ctx)()
	if w.debugger != "" {
		return serveDebugger(ctx, p, w.debugger, w.to, out)
	}
	err = p.To(ctx, w.to)
	p.summary(out)
	if err != nil && !errors.Is(err, ErrEnd) {
		return err
	}
	if err := w.write(p, out); err != nil {
		return err
	}
	switch {
	case err == nil:
		return nil
	case p.Damage() != nil:
		return fmt.Errorf("%s: %w; everything before that is replayed", name, p.Damage())
	case w.to != toEnd && p.Machine.Position() < w.to:
		return fmt.Errorf("the recording ends at position %d, before %d", p.Machine.Position(), w.to)
	}
	return nil
}

// To executes up to a position: behind that exit, before the inputs that came
// there. ErrEnd says that the recording ended first.
func (p *Player) To(ctx context.Context, position uint64) error {
	for p.Machine.Position() < position {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := p.Next(); err != nil {
			if ctx.Err() != nil { // a point that was sought
				return ctx.Err()
			}
			return err
		}
	}
	return nil
}

// summary says how far a replay got, and what was compared.
func (p *Player) summary(out io.Writer) {
	fmt.Fprintf(out, "replayed to position %d: %d exits, %d entries of the log, %d fingerprints compared; the fingerprint is %016x\n",
		p.Machine.Position(), p.Machine.Position()-p.Start, p.entries, p.marks, p.Machine.Fingerprint())
	if p.ended != nil {
		fmt.Fprintf(out, "the guest ended: %v\n", p.ended)
	}
	if end := p.End(); end != nil {
		fmt.Fprintf(out, "the recording ends at position %d: %s\n", end.Position, printable([]byte(end.Why)))
	}
}

// printable leaves out what could harm the terminal that shows it.
func printable(b []byte) []byte {
	out := make([]byte, 0, len(b))
	for _, c := range b {
		if c >= ' ' && c != 0x7f || c == '\n' || c == '\t' {
			out = append(out, c)
		}
	}
	return out
}

// Log is the command of that name.
func Log(args []string, out io.Writer) error {
	f := flag.NewFlagSet("log", flag.ContinueOnError)
	short := f.Bool("summary", false, "")
	name, err := parse(f, args)
	if err != nil {
		return err
	}
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	line := func(e event.Entry, size int) error {
		_, err := fmt.Fprintln(out, describe(e, size))
		return err
	}
	if *short {
		line = nil
	}
	t, err := readLog(file, line)
	if t != nil {
		t.print(out)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}
