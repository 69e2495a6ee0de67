package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/recording"
)

// recordMargin is how long after its time a recording may take to arrive, its state transfer included.
const recordMargin = 10 * time.Minute

// record writes a recording of a VM's next time to a new file. It is read on the way, so that a broken one is known at once.
func record(ctx context.Context, e env) error {
	name, path, length := e.args[0], e.text("out"), e.duration("for")
	if path == "" || length <= 0 || length > api.MaxRecording {
		return e.misuse("it needs --out FILE, and takes --for up to %v", api.MaxRecording)
	}
	ctx, cancel := context.WithTimeout(ctx, length+recordMargin)
	defer cancel()
	// The file is made first: no VM is recorded in vain.
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600) // it holds the guest's memory
	if err != nil {
		return err
	}
	defer file.Close()
	stream, err := e.client.Record(ctx, name, length)
	if err != nil {
		return errors.Join(err, os.Remove(path))
	}
	defer stream.Close()
	out := bufio.NewWriterSize(file, 1<<20)
	p := e.watch("VM " + name)
	defer p.end()
	p.say("its memory comes first")
	r, end, err := follow(io.TeeReader(&counter{Reader: stream, progress: p}, out), func() { p.last("recorded", length) })
	p.end()
	if err := errors.Join(out.Flush(), file.Close()); err != nil {
		return err
	}
	if r == nil || errors.Is(err, recording.ErrUnfinished) { // nothing of it can be replayed
		return errors.Join(fmt.Errorf("VM %s: %w", name, err), os.Remove(path))
	}
	size := int64(0)
	if info, err := os.Stat(path); err == nil {
		size = info.Size()
	}
	if err != nil {
		if ctx.Err() != nil {
			err = errors.New("it was broken off")
		}
		return fmt.Errorf("%s has %d bytes of VM %s and no end: %w; what is there can be replayed if its state is complete", path, size, name, err)
	}
	_, err = fmt.Fprintf(e.out, "%s has %d bytes of VM %s, up to position %d: %s\n", path, size, name, end.Position, api.OneLine(end.Why))
	return err
}

// follow reads a recording to its end, and calls logs where the machine's state has ended. The reader is nil if there is none.
func follow(in io.Reader, logs func()) (*recording.Reader, *recording.End, error) {
	r, err := recording.NewReader(in)
	if err != nil {
		return nil, nil, err
	}
	if _, err := r.State(func(recording.Ref, recording.Block) error { return nil }); err != nil {
		return r, nil, err
	}
	logs()
	for {
		if _, _, _, err := r.Log(); errors.Is(err, io.EOF) {
			return r, r.End(), nil
		} else if err != nil {
			return r, nil, err
		}
	}
}
