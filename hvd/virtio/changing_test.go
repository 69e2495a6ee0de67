package virtio_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/virtio"
)

// scratch is a device whose configuration keeps what is written, but for its last byte.
type scratch struct {
	echo
	config [6]byte
}

func (s *scratch) ReadConfig(config []byte)      { copy(config, s.config[:5]) }
func (s *scratch) WriteConfig(off int, p []byte) { copy(s.config[off:off+len(p)], p) }

func TestDeviceServesItsConfiguration(t *testing.T) {
	s := &scratch{}
	s.Init(virtio.Spec{Config: []byte{5: 0x77}}, virtio.Bus{}, s)
	s.WriteMem(0x2000, 2, 0xffff0201)
	s.WriteMem(0x2003, 8, 0x0b0a090807060504) // reaches beyond the end
	s.WriteMem(0x2006, 1, 0xff)
	if got := s.ReadMem(0x2000, 8); got != 0x770504000201 {
		t.Errorf("configuration %#x", got)
	}
	e, _ := newEcho(t)
	if e.WriteMem(0x2000, 4, 0); e.ReadMem(0x2000, 4) != 0x04030201 {
		t.Error("a fixed configuration was written")
	}
}

func TestConfigChanged(t *testing.T) {
	e, _ := newEcho(t)
	if p, err := json.Marshal(&e.Transport); err != nil || strings.Contains(string(p), "Generation") {
		t.Errorf("a device that never changes has a generation in its state: %s, %v", p, err)
	}
	if e.ConfigChanged(); e.pin || e.ReadMem(0x15, 1) != 1 {
		t.Errorf("without a driver: pin %v, generation %d", e.pin, e.Generation)
	}
	e, _ = start(t, all)
	e.WriteMem(0x10, 2, 1)
	if e.ConfigChanged(); len(e.msgs) != 1 || e.msgs[0] != 0x31 || e.pin || e.ReadMem(0x1000, 1) != 2 {
		t.Errorf("with MSI-X: messages %x, pin %v", e.msgs, e.pin)
	}
	e.ConfigWrite(0x42, 2, 0)
	if e.ConfigChanged(); !e.pin || e.ReadMem(0x1000, 1) != 2 || e.pin || e.ReadMem(0x15, 1) != 2 {
		t.Errorf("without MSI-X: pin %v, generation %d", e.pin, e.Generation)
	}
}
