package main

import (
	"crypto/des"
	"crypto/rand"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"io"
	"math/bits"

	"github.com/duet-ft/duet/hvd/api"
)

// The beginning of RFB (RFC 6143, 7.1 and 7.2), up to where a viewer's stream and a host's are the same and can be joined.

const (
	rfbVersion   = "RFB 003.008\n"
	securityNone = 1
	securityVNC  = 2
)

var errPassword = errors.New("wrong password: it is the one that duet vm screen has printed")

// newPassword returns one of 8 characters, which is all that VNC looks at. None of them can be taken for another.
func newPassword() string {
	const letters = "abcdefghijkmnpqrstuvwxyz23456789"
	b := make([]byte, 8)
	rand.Read(b)
	for i := range b {
		b[i] = letters[int(b[i])%len(letters)]
	}
	return string(b)
}

// vncResponse is what a viewer that knows the password makes of a challenge of 16 bytes. The key's bits are mirrored, as all
// viewers do although the RFC doesn't say so.
func vncResponse(password string, challenge []byte) []byte {
	key := make([]byte, des.BlockSize)
	copy(key, password)
	for i := range key {
		key[i] = bits.Reverse8(key[i])
	}
	cipher, _ := des.NewCipher(key) // it fails only for a key of another size
	response := make([]byte, 2*des.BlockSize)
	cipher.Encrypt(response, challenge)
	cipher.Encrypt(response[des.BlockSize:], challenge[des.BlockSize:])
	return response
}

// askPassword has a viewer show that it knows the password; errPassword says that it doesn't. The viewer then waits for
// tellResult. reasons says that it can be told why it is refused, as from version 3.8 on.
func askPassword(viewer io.ReadWriter, password string) (reasons bool, err error) {
	version, err := exchange(viewer, []byte(rfbVersion), len(rfbVersion))
	if err != nil {
		return false, err
	}
	if string(version[:8]) != rfbVersion[:8] {
		return false, errors.New("it is no VNC viewer")
	}
	reasons = string(version) == rfbVersion
	say := []byte{0, 0, 0, securityVNC} // to version 3.3, which has no choice
	if reasons || string(version) == "RFB 003.007\n" {
		choice, err := exchange(viewer, []byte{1, securityVNC}, 1)
		if err != nil {
			return reasons, err
		}
		if say = nil; choice[0] != securityVNC {
			return reasons, errPassword
		}
	}
	challenge := make([]byte, 2*des.BlockSize)
	rand.Read(challenge)
	response, err := exchange(viewer, append(say, challenge...), len(challenge))
	if err == nil && subtle.ConstantTimeCompare(response, vncResponse(password, challenge)) != 1 {
		err = errPassword
	}
	return reasons, err
}

// tellResult lets a viewer in, or tells it of a refusal.
func tellResult(viewer io.Writer, reasons bool, refusal error) error {
	result := []byte{0, 0, 0, 0}
	if refusal != nil {
		result[3] = 1
		if line := api.OneLine(refusal.Error()); reasons {
			result = append(binary.BigEndian.AppendUint32(result, uint32(len(line))), line...)
		}
	}
	_, err := viewer.Write(result)
	return err
}

// enterScreen is a viewer's part towards a host, which asks for no password. It fails with the host's words if that refuses.
func enterScreen(host io.ReadWriter) error {
	if _, err := exchange(host, nil, len(rfbVersion)); err != nil {
		return err
	}
	count, err := exchange(host, []byte(rfbVersion), 1)
	if err != nil {
		return err
	}
	if count[0] > 0 {
		if _, err := exchange(host, nil, int(count[0])); err != nil {
			return err
		}
		if result, err := exchange(host, []byte{securityNone}, 4); err != nil || binary.BigEndian.Uint32(result) == 0 {
			return err
		}
	}
	length, err := exchange(host, nil, 4)
	if err != nil {
		return err
	}
	reason, err := exchange(host, nil, int(min(binary.BigEndian.Uint32(length), 1024)))
	if err != nil {
		return err
	}
	return errors.New(string(reason))
}

// exchange says something, and reads an answer of n bytes.
func exchange(conn io.ReadWriter, say []byte, n int) ([]byte, error) {
	if len(say) > 0 {
		if _, err := conn.Write(say); err != nil {
			return nil, err
		}
	}
	answer := make([]byte, n)
	_, err := io.ReadFull(conn, answer)
	return answer, err
}
