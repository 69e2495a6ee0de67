package pairing

import (
	"bytes"
	"testing"
)

// FuzzStep gives the host that shows a code any frames. Those of a run with another code are its seeds: it never hands out its settings.
func FuzzStep(f *testing.F) {
	runs := func(t testing.TB) (a, b *Run, first Frame) {
		w := newWorld(1)
		return w.connection(t, Side{Name: "a", Key: w.key()}, Side{Name: "b", Key: w.key()}, NewCode([8]byte{1}), NewCode([8]byte{2}))
	}
	frames, _, _ := exchange(runs(f))
	var seed []byte
	for _, frame := range frames {
		seed = frame.Append(seed)
		f.Add(bytes.Clone(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		_, shower, _ := runs(t)
		for r := bytes.NewReader(b); ; {
			frame, err := ReadFrame(r)
			if err != nil {
				return
			}
			out, _ := shower.Step(frame)
			for _, o := range out {
				if _, proven := shower.Partner(); proven || o.Type == TypeSettings {
					t.Fatal("it takes a stranger for its partner")
				}
			}
		}
	})
}
