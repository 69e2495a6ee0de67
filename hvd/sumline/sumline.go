// Package sumline is the form of the files that a host writes all the time: a record a line, each with a checksum.
//
// # Place
//
// hvd/daemon/internal/recordfile keeps events and the audit log so, and appliance/logs what
// programs print. It imports nothing of ours.
//
// # Record
//
//	0    8  CRC-32C (Castagnoli) of the text, as hex digits, lower case
//	8    1  a blank
//	9    n  the text, which has no line feed in it
//	9+n  1  a line feed
//
// Tools for text read it, too. A reader takes every line whose sum is right, and skips all others: what a power cut tears
// off costs the record that it tears, damage costs the records that it is in, and no content makes reading fail.
package sumline

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"io"
)

// Overhead is how much longer a record is than its text, in bytes.
const Overhead = sumLen + 2

// sumLen is the length of a record's sum, in hex digits.
const sumLen = 8

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func sum(text []byte) []byte {
	b := crc32.New(castagnoli)
	b.Write(text)
	return hex.AppendEncode(nil, b.Sum(nil))
}

// Append puts text, which has no line feed in it, behind b as a record.
func Append(b, text []byte) []byte {
	return append(append(append(append(b, sum(text)...), ' '), text...), '\n')
}

// Text is what a record holds, with or without its line feed: the last one may lack that and be whole.
func Text(line []byte) (text []byte, ok bool) {
	line = bytes.TrimSuffix(line, []byte("\n"))
	if len(line) <= sumLen || line[sumLen] != ' ' {
		return nil, false
	}
	text = line[sumLen+1:]
	return text, bytes.Equal(sum(text), line[:sumLen])
}

// Read gives each text to take, which must not keep it, with the offset behind its record, until take returns false. What is
// no record, or longer than longest bytes with its overhead, is skipped up to the next line feed. It fails only if r does.
func Read(r io.Reader, longest int, take func(text []byte, end int64) (more bool)) error {
	in := bufio.NewReaderSize(r, longest)
	end := int64(0)
	for inside := false; ; { // inside a line that is too long for a record
		line, err := in.ReadSlice('\n')
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) && !errors.Is(err, io.EOF) {
			return err
		}
		end += int64(len(line))
		if text, ok := Text(line); ok && !inside && !take(text, end) {
			return nil
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		inside = err != nil
	}
}
