// Package settings reads JSON that people write: host.json, a VM's definition, config.json of the image.
//
// # Place
//
// hvd/hostcfg, hvd/volume, hvd/daemon, appliance/duet and image/disk decode with it. What programs write, they read with
// encoding/json. It imports nothing of ours.
//
// # What it takes
//
// The text is JSON (RFC 8259), as editors save it: in UTF-8 or UTF-16, with or without a byte-order mark, and with any line
// ends. Nothing is guessed: what isn't JSON, a field that there isn't, one that is given twice and a value that doesn't fit are
// refused, by an [Error] with the place, the cause and the cure. Comments and commas in front of a closing bracket are refused,
// too: an older host couldn't read the file. What is accepted means what encoding/json makes of it.
//
// Each caller limits the size of its text. Brackets may be nested 10,000 deep, as in encoding/json.
//
// # Tags
//
// Fields of structs may have these tags beside json's:
//
//	example:"..."         a value for messages, as JSON
//	settings:"secret"     the value stands in no message
//	settings:"bytes"      a number of bytes, which may also be a text such as "20G" (see [Size])
//	settings:"mib"        the same in MiB
package settings

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"
)

// Error is what is wrong with a text, and what to do about it. It is one line.
type Error struct {
	Line, Column int // from 1 on, in characters; 0: it is about the whole text
	Cause        string
}

// Error is the place and the cause.
func (e *Error) Error() string {
	if e.Line == 0 {
		return e.Cause
	}
	return fmt.Sprintf("line %d, column %d: %s", e.Line, e.Column, e.Cause)
}

// Decode decodes a text into what v points to, as json.Unmarshal does, and refuses what the package comment says. Errors are
// an *Error each; then v is unchanged.
func Decode(b []byte, v any) error {
	doc, text, err := read(b, secrets(reflect.TypeOf(v), nil))
	if err != nil {
		return err
	}
	c := checker{text: text}
	if err := c.target(doc, v); err != nil {
		return err
	}
	if err := json.Unmarshal([]byte(c.rewritten()), v); err != nil {
		return &Error{Cause: strings.TrimPrefix(err.Error(), "json: ")}
	}
	return nil
}

// Clean checks that a text is JSON without fields that are given twice, and returns it in UTF-8, with its lines as they are.
func Clean(b []byte) ([]byte, error) {
	doc, text, err := read(b, nil)
	if err != nil {
		return nil, err
	}
	if err := (&checker{text: text}).target(doc, new(any)); err != nil {
		return nil, err
	}
	return []byte(text), nil
}

// read parses a text. The values of some fields are secret. The error is an *Error, or nil.
func read(b []byte, secret map[string]bool) (doc value, text string, err error) {
	text, fault := decodeText(b)
	if fault == nil {
		doc, fault = parse(text, secret)
	}
	if fault != nil {
		return value{}, "", fault
	}
	return doc, text, nil
}

// fail is an Error about the byte at that place in text.
func fail(text string, at int, format string, args ...any) *Error {
	before := text[:at]
	line := strings.LastIndexByte(before, '\n') + 1
	return &Error{
		Line: strings.Count(before, "\n") + 1, Column: utf8.RuneCountInString(before[line:]) + 1,
		Cause: fmt.Sprintf(format, args...),
	}
}
