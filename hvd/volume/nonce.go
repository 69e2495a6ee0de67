package volume

import (
	"bytes"
	"context"
	"crypto/rand"
)

// NonceSlots is how many nonces a volume holds at a time.
const NonceSlots = 4

func (v *Volume) nonceBlock(slot uint) (lba uint64, block []byte) {
	_, size := v.b.Capacity()
	return v.lba(nonceAt + uint64(slot%NonceSlots)*arbiterStride), make([]byte, size)
}

// WriteNonce writes a new random text. Whoever then finds it has this very volume: a copy has the
// same GUID, and may have the same serial number.
func (v *Volume) WriteNonce(ctx context.Context, slot uint) (string, error) {
	lba, block := v.nonceBlock(slot)
	nonce := rand.Text()
	copy(block, nonce)
	return nonce, v.b.Write(ctx, lba, block)
}

// HasNonce reports whether a slot holds what WriteNonce has returned.
func (v *Volume) HasNonce(ctx context.Context, slot uint, nonce string) (bool, error) {
	lba, block := v.nonceBlock(slot)
	err := v.b.Read(ctx, lba, block)
	return err == nil && nonce != "" && bytes.HasPrefix(block, []byte(nonce)), err
}
