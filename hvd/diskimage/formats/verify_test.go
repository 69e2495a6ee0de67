package formats

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

func TestLastBytesWaitForALateManifest(t *testing.T) {
	raw := imagetest.Raw(1, holdSize+1<<20)
	for _, verdict := range []error{nil, pieces.ErrDamaged} {
		for _, takes := range []time.Duration{0, time.Hour, 24 * time.Hour} {
			synctest.Test(t, func(t *testing.T) {
				h := &heldBack{in: bytes.NewReader(raw), check: func() error { time.Sleep(takes); return verdict }}
				var got bytes.Buffer
				var err error
				for err == nil {
					begun := time.Now()
					_, err = io.CopyN(&got, h, 4096)
					if takes <= time.Hour && time.Since(begun) > trickleEvery {
						t.Errorf("silent for %v", time.Since(begun))
					}
				}
				if bytes.Equal(got.Bytes(), raw) != (verdict == nil) || errors.Is(err, io.EOF) != (verdict == nil) {
					t.Errorf("%v after %v: %d of %d bytes, %v", verdict, takes, got.Len(), len(raw), err)
				}
			})
		}
	}
}
