// Package release tells which release of Duet this is. A host that runs it accepts updates by these numbers.
//
// Used by appliance/init, appliance/update and image. Imports hvd/api.
package release

import (
	"crypto/ed25519"
	"encoding/hex"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// Number orders releases. Each one that is published has a greater one than those before.
	Number = 4
	// Floor is the lowest number that a host with this release still accepts: raise it when an older release must not
	// come back, as after a fix of a hole.
	Floor = 1
	// KeyFloor is the lowest serial number of a release key whose signature a host with this release accepts: raise it when
	// a key was lost or stolen.
	KeyFloor = 1
	// Machine is the kind of machine that this release is for.
	Machine = "amd64-uefi"
)

// Version is the release's name, for people.
const Version = api.Release

// rootKey is the public half of the key that signs release keys, 64 hexadecimal digits. The build sets it (image/disk), from
// root.pub of its maker; it is empty in a release that takes no updates.
var rootKey string

// RootKey is the key that signs release keys. A release built without one has none.
func RootKey() (key ed25519.PublicKey, ok bool) {
	b, err := hex.DecodeString(rootKey)
	return b, err == nil && len(b) == ed25519.PublicKeySize
}
