package screen

import (
	"errors"
	"fmt"
	"io"
)

const securityNone = 1

// handshake agrees with a viewer on the version and on no security, and reads its ClientInit (RFC 6143, 7.1, 7.3.1 and
// appendix A). If there is a refusal, it tells the viewer that instead, and fails.
func handshake(conn io.ReadWriter, refusal string) error {
	version, err := exchange(conn, []byte("RFB 003.008\n"), 12)
	if err != nil {
		return err
	}
	if string(version[:8]) != "RFB 003." {
		return fmt.Errorf("%q is no version of RFB", version)
	}
	minor := string(version[8:11])
	chooses := minor == "007" || minor == "008" // all others are 3.3, where the server chooses
	if refusal != "" {
		none := []byte{0, 0, 0, 0}
		if chooses {
			none = none[:1]
		}
		_, err := conn.Write(appendText(none, refusal))
		return errors.Join(errors.New(refusal), err)
	}
	last := []byte{0, 0, 0, securityNone}
	if chooses {
		choice, err := exchange(conn, []byte{1, securityNone}, 1)
		if err != nil {
			return err
		}
		if choice[0] != securityNone {
			const reason = "the only security type is None"
			_, err := conn.Write(appendText([]byte{0, 0, 0, 1}, reason))
			return errors.Join(errors.New(reason), err)
		}
		if last = nil; minor == "008" {
			last = []byte{0, 0, 0, 0} // SecurityResult
		}
	}
	_, err = exchange(conn, last, 1)
	return err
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
