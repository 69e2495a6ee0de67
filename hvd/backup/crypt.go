package backup

import (
	"bytes"
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"
	"golang.org/x/crypto/chacha20"
	"golang.org/x/crypto/chacha20poly1305"
)

const (
	// sealedCluster is the size of a chunk of an age file's payload, which is one cluster.
	sealedCluster = cluster + chacha20poly1305.Overhead
	ageNonce      = 16
)

// payload seals and opens the chunks of an age file (age-encryption.org/v1) in any order. The
// library writes them only in order, and a qcow2 file's first cluster is known last.
type payload struct {
	aead     cipher.AEAD
	key      []byte
	preamble int64 // its length
}

// keyTap learns the file key that the library has drawn.
type keyTap struct{ key []byte }

func (t *keyTap) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	t.key = bytes.Clone(fileKey)
	return nil, nil
}

func (list Recipients) with(more ...age.Recipient) []age.Recipient {
	for _, r := range list {
		more = append(more, r)
	}
	return more
}

// newPayload begins an age file. preamble is its header and nonce, which precede the chunks.
func newPayload(to Recipients) (p *payload, preamble []byte, err error) {
	var b bytes.Buffer
	var tap keyTap
	if _, err := age.Encrypt(&b, to.with(&tap)...); err != nil {
		return nil, nil, err
	}
	p, err = payloadOf(tap.key, b.Bytes())
	return p, b.Bytes(), err
}

func openPayload(preamble []byte, keys Keys) (*payload, error) {
	if len(preamble) < ageNonce {
		return nil, errors.New("it has no age header")
	}
	fileKey, err := age.DecryptHeader(preamble[:len(preamble)-ageNonce], keys...)
	if err != nil {
		return nil, err
	}
	return payloadOf(fileKey, preamble)
}

func payloadOf(fileKey, preamble []byte) (*payload, error) {
	nonce := preamble[len(preamble)-ageNonce:]
	key, err := hkdf.Key(sha256.New, fileKey, nonce, "payload", chacha20poly1305.KeySize)
	if err != nil {
		return nil, err
	}
	aead, err := chacha20poly1305.New(key)
	return &payload{aead, key, int64(len(preamble))}, err
}

func chunkNonce(n uint32, last bool) []byte {
	nonce := make([]byte, chacha20poly1305.NonceSize)
	if binary.BigEndian.PutUint32(nonce[7:], n); last {
		nonce[11] = 1
	}
	return nonce
}

// seal appends chunk n to b. Each n may be sealed once. A nil payload doesn't encrypt.
func (p *payload) seal(b, plain []byte, n uint32, last bool) []byte {
	if p == nil {
		return append(b, plain...)
	}
	return p.aead.Seal(b, chunkNonce(n, last), plain, nil)
}

// locate returns where a byte of the plain text is in the file.
func (p *payload) locate(offset uint64) int64 {
	if p == nil {
		return int64(offset)
	}
	return p.preamble + int64(offset/cluster*sealedCluster+offset%cluster)
}

// decrypt returns, in place, the plain text from an offset on, which isn't in the last chunk.
//
// It skips the chunks' tags. Each cluster has a keyed checksum of its own, and a tag would need its
// whole chunk, which holds several: a restore would fetch more, and lose more to damage.
func (p *payload) decrypt(stored []byte, offset uint64) []byte {
	if p == nil {
		return stored
	}
	const block = 64
	plain := stored[:0]
	for len(stored) > 0 {
		at := offset % cluster
		n := min(uint64(len(stored)), cluster-at)
		c, _ := chacha20.NewUnauthenticatedCipher(p.key, chunkNonce(uint32(offset/cluster), false)) // the sizes are right
		c.SetCounter(uint32(1 + at/block))                                                          // RFC 8439, section 2.8
		skip := make([]byte, at%block)
		c.XORKeyStream(skip, skip)
		c.XORKeyStream(stored[:n], stored[:n])
		plain, offset = append(plain, stored[:n]...), offset+n
		stored = stored[min(uint64(len(stored)), n+chacha20poly1305.Overhead):]
	}
	return plain
}

// encrypt returns a small file as it is stored.
func encrypt(plain []byte, to Recipients) ([]byte, error) {
	if len(to) == 0 {
		return plain, nil
	}
	r, err := age.EncryptReader(bytes.NewReader(plain), to.with()...)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

func decrypt(stored []byte, keys Keys) ([]byte, error) {
	r, err := age.Decrypt(bytes.NewReader(stored), keys...)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

// indexKey returns the key of a chain's checksums. The destination doesn't learn the recipients,
// so it can't test an encrypted cluster for a guessed content. A guest doesn't learn the salt, so
// it can't make two contents with the same checksum.
func indexKey(salt string, to Recipients) []byte {
	mac := hmac.New(sha256.New, []byte(salt))
	mac.Write([]byte(to.canonical()))
	return mac.Sum(nil)
}

func keyID(key []byte) string { return fmt.Sprintf("%.8x", sha256.Sum256(key)) }

// summer computes the checksums of clusters: GMAC, which is many times as fast as SHA-256. Its tag
// is encrypted once more, because nonces repeat from backup to backup.
type summer struct {
	gmac  cipher.AEAD
	outer cipher.Block
}

func newSummer(key []byte) (*summer, error) {
	if len(key) != sha256.Size {
		return nil, errors.New("the key of its index is invalid")
	}
	inner, err1 := aes.NewCipher(key[:16])
	outer, err2 := aes.NewCipher(key[16:])
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	gmac, err := cipher.NewGCM(inner)
	return &summer{gmac, outer}, err
}

// sum covers the cluster's place, too.
func (s *summer) sum(disk int, n uint32, data []byte) (sum [16]byte) {
	nonce := [12]byte{byte(disk)}
	binary.BigEndian.PutUint32(nonce[8:], n)
	s.outer.Encrypt(sum[:], s.gmac.Seal(sum[:0], nonce[:], nil, data))
	return sum
}
