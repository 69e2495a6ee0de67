package api

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// MaxBody is the size of the largest body of a request or of an answer, in bytes.
const MaxBody = 16 << 20

// maxLine bounds the line of an error, in bytes.
const maxLine = 1 << 10

// Error is a request that a host refused or couldn't carry out.
type Error struct {
	Status int    // of HTTP: 4xx is the caller's fault
	Line   string // what is wrong, one line
	Reason Reason // the same for programs
	// Foreign says that what answered is no host's API.
	Foreign bool
	// HostKey is the fingerprint of the key that an SFTP server has shown, if that is the reason.
	HostKey string
}

// Errorf makes an Error of that status, for which programs get no better reason than the status gives.
func Errorf(status int, format string, args ...any) *Error {
	return Refusef(status, reasonOf(status), format, args...)
}

// Refusef makes an Error of that status and reason.
func Refusef(status int, why Reason, format string, args ...any) *Error {
	return &Error{Status: status, Reason: why, Line: OneLine(fmt.Sprintf(format, args...))}
}

// ErrorOf makes an Error of that status with the line of any error, and with the reason of the Error that it wraps, if it does.
func ErrorOf(status int, err error) *Error {
	e := Errorf(status, "%v", err)
	if known := (*Error)(nil); errors.As(err, &known) {
		e.Reason = known.Reason
	}
	return e
}

// Error is the line.
func (e *Error) Error() string { return e.Line }

// errorBody is an error's JSON form.
type errorBody struct {
	Error   string `json:"error"`
	Reason  Reason `json:"reason,omitempty"` // hosts of older releases give none
	HostKey string `json:"host_key,omitempty"`
}

// WriteError answers a request with an error.
func WriteError(w http.ResponseWriter, e *Error) {
	body, err := json.Marshal(errorBody{e.Line, cmp.Or(e.Reason, reasonOf(e.Status)), e.HostKey})
	if err != nil {
		panic(err) // a string can't fail
	}
	body = append(body, '\n')
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Length", strconv.Itoa(len(body))) // its end is known also where the connection is in use for longer
	w.WriteHeader(e.Status)
	_, _ = w.Write(body) // what a client that is gone doesn't get, it can't miss
}

// ReadError makes an Error of an answer that is one. It reads the body and leaves it open.
func ReadError(r *http.Response) *Error {
	b, err := io.ReadAll(io.LimitReader(r.Body, 16*maxLine))
	var body errorBody
	if err != nil || json.Unmarshal(b, &body) != nil || body.Error == "" {
		e := Errorf(r.StatusCode, "unexpected answer: HTTP status %d %s", r.StatusCode, http.StatusText(r.StatusCode))
		e.Foreign = true
		return e
	}
	e := Refusef(r.StatusCode, cmp.Or(Reason(OneLine(string(body.Reason))), reasonOf(r.StatusCode)), "%s", body.Error)
	e.HostKey = OneLine(body.HostKey)
	return e
}

// OneLine makes one line of s that a terminal can be trusted with: control characters become spaces, and it is cut to
// 1 KiB.
func OneLine(s string) string {
	s = strings.ToValidUTF8(s, "?")
	if len(s) > maxLine {
		s = strings.ToValidUTF8(s[:maxLine-3], "") + "..."
	}
	return strings.TrimSpace(strings.Map(func(r rune) rune {
		if r < ' ' || r >= 0x7f && r < 0xa0 {
			return ' '
		}
		return r
	}, s))
}
