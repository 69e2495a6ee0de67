package hostset

import (
	"encoding/pem"
	"fmt"
	"regexp"

	"github.com/duet-ft/duet/hvd/certfile"
)

// certificatePassword opens a PFX file in the same patch. It is never stored.
const certificatePassword = "certificate_password"

// binaryBlock is how a PFX or DER file travels in JSON.
var binaryBlock = regexp.MustCompile(`-----BEGIN DER-----[^-]*-----END DER-----`)

// convertBinary replaces such files with their certificates and keys in PEM.
func (v Values) convertBinary() (err error) {
	password := v.Text(certificatePassword)
	delete(v, certificatePassword)
	for _, path := range []string{Certificate, Alerts + ".ca", Backup + ".ca"} {
		if !binaryBlock.MatchString(v.Text(path)) {
			continue
		}
		v.setText(path, binaryBlock.ReplaceAllStringFunc(v.Text(path), func(text string) string {
			if block, _ := pem.Decode([]byte(text)); block != nil && err == nil {
				text, err = certfile.ToPEM(block.Bytes, password)
			}
			return text
		}))
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return nil
}
