package backuptest

import (
	"context"
	"io"
	"os"
	"regexp"
	"strconv"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// Large is a stream of one disk that takes no memory. Its size is a multiple of Every MiB.
type Large struct {
	Size  uint64
	Every uint64 // the first MiB of so many has data
	// Early makes the data of the disk's second half come first.
	Early bool
	// Since, if set, leaves out the zeros.
	Since string

	header    *stream.Header
	early, at uint64
}

// Header implements stream.Source.
func (l *Large) Header() *stream.Header {
	if l.header == nil {
		l.header = &New(0, l.Size).Header
		l.header.Bytes, l.header.Mark, l.header.Since, l.early = l.Size, "1", l.Since, l.Size
		if l.Since != "" {
			l.header.Bytes /= l.Every
		}
	}
	return l.header
}

// Next implements stream.Source.
func (l *Large) Next(context.Context) (stream.Run, error) {
	step := l.Every * stream.MaxRun
	if l.Early && l.early-step > l.Size/2 {
		l.early -= step
		return stream.Run{Offset: l.early, Length: stream.MaxRun, Data: noise[:stream.MaxRun], Early: true}, nil
	}
	for l.at < l.Size {
		r := stream.Run{Offset: l.at, Length: stream.MaxRun}
		switch l.at += stream.MaxRun; {
		case r.Offset%step != 0 && l.Since == "":
			return r, nil
		case r.Offset%step == 0 && r.Offset < l.early:
			r.Data = noise[:stream.MaxRun]
			return r, nil
		}
	}
	return stream.Run{}, io.EOF
}

// Close implements stream.Source.
func (l *Large) Close() error { return nil }

// PeakMiB is the largest resident size that this process has had, or 0 if Linux doesn't say.
func PeakMiB() int {
	status, _ := os.ReadFile("/proc/self/status")
	m := regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)
	if m == nil {
		return 0
	}
	kib, _ := strconv.Atoi(string(m[1]))
	return kib >> 10
}
