package main

import (
	"bytes"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// Levels of syslog (RFC 5424, section 6.2.1).
const (
	levelCritical = 2
	levelInfo     = 6
)

// stamped is what package log puts before a line: the line has a time of its own.
var stamped = regexp.MustCompile(`^\d{4}/\d\d/\d\d \d\d:\d\d:\d\d(\.\d+)? `)

// deadly begins the first line of what a Go program says when it dies.
var deadly = regexp.MustCompile(`^(panic: |fatal error: |runtime: |unexpected fault address |SIG[A-Z]+: )`)

// parseLine reads a line of hvd/printed's FIFO, which has bufio.MaxScanTokenSize bytes at most.
func parseLine(b []byte) (l api.LogLine, ok bool) {
	part := bytes.SplitN(b, []byte(" "), 3)
	if len(part) < 3 {
		return l, false
	}
	us, err := strconv.ParseInt(string(part[0]), 10, 64)
	if err != nil {
		return l, false
	}
	l = api.LogLine{At: time.UnixMicro(us), Program: string(part[1]), Level: levelInfo, Text: string(part[2])}
	l.Text = strings.TrimPrefix(l.Text[len(stamped.FindString(l.Text)):], l.Program+": ")
	if deadly.MatchString(l.Text) {
		l.Level = levelCritical
	}
	return l, true
}

// kernelLine is a record of /dev/kmsg.
type kernelLine struct {
	seq   uint64
	after time.Duration // the boot
	level int
	text  string
}

// parseKernel reads a record of /dev/kmsg (Linux, ABI/testing/dev-kmsg): "priority,number,microseconds,flags[,...];text", then
// lines with what the device is, which are left out. It has maxKernelLine bytes at most.
func parseKernel(b []byte) (k kernelLine, ok bool) {
	head, text, ok := bytes.Cut(b, []byte(";"))
	if !ok {
		return k, false
	}
	field := strings.Split(string(head), ",")
	if len(field) < 3 {
		return k, false
	}
	priority, err1 := strconv.ParseUint(field[0], 10, 32)
	seq, err2 := strconv.ParseUint(field[1], 10, 64)
	us, err3 := strconv.ParseUint(field[2], 10, 53)
	if err1 != nil || err2 != nil || err3 != nil {
		return k, false
	}
	text, _, _ = bytes.Cut(text, []byte("\n"))
	return kernelLine{seq, time.Duration(us) * time.Microsecond, int(priority & 7), unescape(text)}, true
}

var escaped = regexp.MustCompile(`\\x[0-9a-f]{2}`)

// unescape undoes what /dev/kmsg does to bytes that aren't printable.
func unescape(b []byte) string {
	return string(escaped.ReplaceAllFunc(b, func(x []byte) []byte {
		n, err := strconv.ParseUint(string(x[2:]), 16, 8)
		if err != nil {
			return x // never: they are hex digits
		}
		return []byte{byte(n)}
	}))
}
