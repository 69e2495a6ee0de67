package partition

import (
	"hash/crc32"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	count := func(disk []byte) tenfold.Parse {
		return func() (int, error) {
			list, err := read(disk)
			return len(list), err
		}
	}
	tenfold.Check(t, "partitions of a GPT", maxEntries/10, func(n int) tenfold.Parse {
		b := gptDisk(512)
		h, entries := b[512:][:92], b[1024:][:128*n]
		for k := range n {
			e := entries[128*k:]
			copy(e, "some type's GUID")
			le.PutUint64(e[32:], uint64(2048+k))
			le.PutUint64(e[40:], uint64(2048+k))
		}
		le.PutUint32(h[80:], uint32(n))
		le.PutUint32(h[88:], crc32.ChecksumIEEE(entries))
		le.PutUint32(h[16:], 0)
		le.PutUint32(h[16:], crc32.ChecksumIEEE(h))
		return count(b)
	})
	tenfold.Check(t, "logical partitions of an MBR", maxLogical/10, func(n int) tenfold.Parse {
		b := make([]byte, mib)
		putEntry(b, 0, 0, 5, 1, uint32(2*n))
		for k := range n { // each table has its partition of one sector behind it
			putEntry(b, (1+2*k)*512, 0, 0x83, 1, 1)
			if k+1 < n {
				putEntry(b, (1+2*k)*512, 1, 5, uint32(2*k+2), 2)
			}
		}
		return count(b)
	})
}
