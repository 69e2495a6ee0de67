package pair

import (
	"encoding/json"
	"testing"
	"time"
)

func TestValues(t *testing.T) {
	v := ValuesOf("wait", time.Second, "disk", "old", "disk", "a\x00{wait}")
	if v != ValuesOf("disk", "a {wait}").With("wait", "1s") || ValuesOf().IsZero() {
		t.Errorf("%v depends on how it was made, or no values are the zero value", v)
	}
	if text, complete := v.Fill("{disk} in {wait}, {other}"); text != "a {wait} in 1s, {other}" || complete {
		t.Errorf("got %q, %v", text, complete)
	}
	if text, err := json.Marshal(v); string(text) != `{"disk":"a {wait}","wait":"1s"}` || err != nil {
		t.Errorf("got %s, %v", text, err)
	}
}

// FuzzValues: values that were read are equal after they are written and read again.
func FuzzValues(f *testing.F) {
	for _, seed := range []string{`{}`, `{"b":"1","a":"\u0000","a\u0000":"","a ":"x","":""}`, `{"a":1}`, `null`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var v, again Values
		if json.Unmarshal(text, &v) != nil || v.IsZero() {
			return
		}
		text, err := json.Marshal(v)
		if err != nil || json.Unmarshal(text, &again) != nil || again != v {
			t.Errorf("%v became %s and %v: %v", v, text, again, err)
		}
	})
}
