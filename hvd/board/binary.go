package board

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"sync"
)

// The binary state has the values of State's document in their order, without names. It is for the
// pause of a checkpoint, where JSON would take longer than a database's statement. Only a secondary
// that takes over reads it, and only one whose board has the same Layout.
//
// It begins with binaryMark, as no JSON does. Integers are little endian, in their type's size. A
// slice has a byte for whether it isn't nil, a length of 4 bytes, and its elements. Any other type
// of varying size is JSON, as a slice of bytes.
const binaryMark = 0

// AppendBinaryState appends the state of all devices. Effects must be taken, as for State.
func (b *Board) AppendBinaryState(dst []byte) ([]byte, error) {
	if err := b.effectsTaken(); err != nil {
		return nil, err
	}
	c := coder{b: append(dst, binaryMark)}
	c.devices(b.d)
	return c.b, c.err
}

// Layout names the devices, and their fields' names and types. Two builds can exchange binary states
// of a board if it has the same Layout in both.
func (b *Board) Layout() string {
	h := sha256.New()
	for _, p := range b.d.parts() {
		fmt.Fprintln(h, p.name, codecOf(reflect.TypeOf(p.dev).Elem()).layout)
	}
	return fmt.Sprintf("%d-%x", stateVersion, h.Sum(nil)[:8])
}

// document turns a binary state into State's document, so that Restore checks both alike.
func (b *Board) document(state []byte) ([]byte, error) {
	if len(state) == 0 || state[0] != binaryMark {
		return state, nil
	}
	d, err := newDevices(b.cfg, b.mem)
	if err != nil {
		return nil, err
	}
	c := coder{b: state[1:], reads: true}
	if c.devices(d); c.err != nil || len(c.b) > 0 {
		return nil, errors.New("the devices' binary state is malformed")
	}
	return d.state()
}

// coder appends values to b, or reads them from it.
type coder struct {
	b     []byte
	reads bool
	err   error
}

func (c *coder) devices(d *devices) {
	now, pins := c.number(d.now, 8), c.number(uint64(d.pins), 4)
	if c.reads {
		d.now, d.pins = now, uint32(pins)
	}
	for _, p := range d.parts() {
		v := reflect.ValueOf(p.dev).Elem()
		codecOf(v.Type()).code(c, v)
	}
}

// number writes n, or returns what it reads in its place.
func (c *coder) number(n uint64, size int) uint64 {
	if !c.reads {
		c.b = binary.LittleEndian.AppendUint64(c.b, n)[:len(c.b)+size]
		return n
	}
	var b [8]byte
	c.fixed(b[:size])
	return binary.LittleEndian.Uint64(b[:])
}

// fixed writes b, or fills it.
func (c *coder) fixed(b []byte) {
	switch {
	case !c.reads:
		c.b = append(c.b, b...)
	case len(b) > len(c.b):
		c.err = io.ErrUnexpectedEOF
	default:
		c.b = c.b[copy(b, c.b):]
	}
}

func (c *coder) flag(is bool) bool {
	if is {
		return c.number(1, 1) != 0
	}
	return c.number(0, 1) != 0
}

// length is that of a slice. No element is empty, so what is left bounds it.
func (c *coder) length(n int) int {
	if n = int(c.number(uint64(n), 4)); c.reads && n > len(c.b) {
		c.err, n = io.ErrUnexpectedEOF, 0
	}
	return n
}

// codec codes the addressable values of a type.
type codec struct {
	code   func(*coder, reflect.Value)
	layout string
}

var codecs sync.Map // by reflect.Type

func codecOf(t reflect.Type) *codec {
	c, ok := codecs.Load(t)
	if !ok {
		c, _ = codecs.LoadOrStore(t, newCodec(t))
	}
	return c.(*codec)
}

func newCodec(t reflect.Type) *codec {
	size, name := int(t.Size()), t.Kind().String()
	switch zero := reflect.Zero(t); {
	case t.Kind() == reflect.Bool:
		return &codec{func(c *coder, v reflect.Value) {
			if is := c.flag(v.Bool()); c.reads {
				v.SetBool(is)
			}
		}, name}
	case zero.CanUint():
		return &codec{func(c *coder, v reflect.Value) {
			if n := c.number(v.Uint(), size); c.reads {
				v.SetUint(n)
			}
		}, name}
	case zero.CanInt():
		return &codec{func(c *coder, v reflect.Value) {
			if n := c.number(uint64(v.Int()), size); c.reads {
				v.SetInt(int64(n))
			}
		}, name}
	case t.Kind() == reflect.Array:
		return &codec{elements(t), fmt.Sprintf("[%d]%s", t.Len(), codecOf(t.Elem()).layout)}
	case t.Kind() == reflect.Slice:
		return sliceCodec(t)
	case t.Kind() == reflect.Struct:
		return structCodec(t)
	}
	return &codec{codeJSON, "json"}
}

// elements codes those of an array or a slice.
func elements(t reflect.Type) func(*coder, reflect.Value) {
	if t.Elem().Kind() == reflect.Uint8 {
		return func(c *coder, v reflect.Value) { c.fixed(v.Bytes()) }
	}
	each := codecOf(t.Elem()).code
	return func(c *coder, v reflect.Value) {
		for i := range v.Len() {
			each(c, v.Index(i))
		}
	}
}

func sliceCodec(t reflect.Type) *codec {
	all := elements(t)
	return &codec{func(c *coder, v reflect.Value) {
		if !c.flag(!v.IsNil()) {
			if c.reads {
				v.SetZero()
			}
			return
		}
		if n := c.length(v.Len()); c.reads {
			v.Set(reflect.MakeSlice(t, n, n))
		}
		all(c, v)
	}, "[]" + codecOf(t.Elem()).layout}
}

// structCodec codes the fields that encoding/json does.
func structCodec(t reflect.Type) *codec {
	type field struct {
		index int
		code  func(*coder, reflect.Value)
	}
	var fields []field
	layout := "{"
	for i := range t.NumField() {
		if f := t.Field(i); (f.IsExported() || f.Anonymous && f.Type.Kind() == reflect.Struct) && f.Tag.Get("json") != "-" {
			of := codecOf(f.Type)
			fields, layout = append(fields, field{i, of.code}), layout+f.Name+" "+of.layout+";"
		}
	}
	return &codec{func(c *coder, v reflect.Value) {
		for _, f := range fields {
			f.code(c, v.Field(f.index))
		}
	}, layout + "}"}
}

func codeJSON(c *coder, v reflect.Value) {
	var text []byte
	var err error
	if !c.reads && !v.IsZero() {
		text, err = json.Marshal(v.Interface())
	}
	if n := c.length(len(text)); c.reads {
		text, c.b = c.b[:n], c.b[n:]
		if v.SetZero(); n > 0 {
			err = json.Unmarshal(text, v.Addr().Interface())
		}
	} else {
		c.fixed(text)
	}
	if err != nil {
		c.err = err
	}
}
