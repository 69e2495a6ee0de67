package chipset

import (
	"bytes"
	"fmt"
	"testing"
)

const (
	rawSet2 = "c60 w03 "
	rawSet1 = rawSet2 + "wf0 kfa w01 kfa "
)

func TestKeyboardScanCodes(t *testing.T) {
	for _, c := range []struct{ name, keys, one, two string }{
		{"A", "+1e -1e", "1e 9e", "1c f0 1c"},
		{"F7", "+41 -41", "41 c1", "83 f0 83"},
		{"F12", "+58 -58", "58 d8", "07 f0 07"},
		{"the 102nd key", "+56 -56", "56 d6", "61 f0 61"},
		{"Katakana, whose release is set 2's prefix", "+70 -70", "70 f0", "13 f0 13"},
		{"up", "+c8 -c8", "e0 48 e0 c8", "e0 75 e0 f0 75"},
		{"left Windows", "+db -db", "e0 5b e0 db", "e0 1f e0 f0 1f"},
		{"Pause", "+c6 -c6", "e1 1d 45 e1 9d c5", "e1 14 77 e1 f0 14 f0 77"},
		{"Break", "+1d +c6 -c6", "1d e0 46 e0 c6", "14 e0 7e e0 f0 7e"},
		{"Print Screen", "+b7 -b7", "e0 2a e0 37 e0 b7 e0 aa", "e0 12 e0 7c e0 f0 7c e0 f0 12"},
		{"Print Screen by its other number", "+54 -54", "e0 2a e0 37 e0 b7 e0 aa", "e0 12 e0 7c e0 f0 7c e0 f0 12"},
		{"Print Screen with Shift", "+36 +54 -54", "36 e0 37 e0 b7", "59 e0 7c e0 f0 7c"},
		{"SysRq, and Alt goes first", "+38 +b7 -38 -b7", "38 54 b8 d4", "11 84 f0 11 f0 84"},
		{"Hangul", "+72 -72", "f2", "f2"},
		{"repeating", "+1e +1e -1e -1e", "1e 1e 9e", "1c 1c f0 1c"},
		{"letting go of all", "+1d +b8 -00 -00", "1d e0 38 e0 b8 9d", "14 e0 11 e0 f0 11 f0 14"},
		{"no keys", "+00 +80 +60 +61 +e0 -60 -2a", "", ""},
	} {
		for mode, want := range map[string]string{"": c.one, rawSet1: c.one, rawSet2: c.two} {
			k := newWired8042(t)
			k.play(mode + c.keys)
			waiting := k.Waiting()
			if got, _ := k.serve(); fmt.Sprintf("% x", got) != want || waiting != len(got) || k.Waiting() != 0 {
				t.Errorf("%s after %q: % x, want %s; %d waited", c.name, mode, got, want, waiting)
			}
		}
	}
}

func TestKeyboardTranslatesEachKeyToSet1(t *testing.T) {
	for code := range 256 {
		var got [2][]byte
		for i, mode := range []string{"", rawSet1} {
			k := newWired8042(t)
			k.play(fmt.Sprintf("%s +%x -%[2]x", mode, code))
			got[i], _ = k.serve()
		}
		if !bytes.Equal(got[0], got[1]) {
			t.Errorf("key %#x: % x translated, % x in set 1", code, got[0], got[1])
		}
	}
}

func TestKeyboardCommands(t *testing.T) {
	play8042(t, [][2]string{
		{"ID and set", rawSet2 + "wf2 kfa kab k83 wf0 kfa w00 kfa k02"},
		{"the set, translated", "wf0 kfa w00 kfa k41 wf0 kfa w01 kfa wf0 kfa w00 kfa k43"},
		{"set 1 is translated as if it were set 2", "wf0 kfa w01 kfa +1e k03"},
		{"no set 3", rawSet2 + "wf0 kfa w03 kfa wf0 kfa w04 kfe wf0 kfa w00 kfa k02"},
		{"defaults", rawSet1 + "wf5 kfa wf6 kfa +1e k1c"},
		{"unknown", "w05 kfe wef kfe"},
		{"for set 3", "wfa kfa wfb kfa w1c kfa"},
		{"resend", "+1e k1e wfe k1e"},
		{"a command in place of a parameter", "wed kfa wee kee w00 kfe"},
		{"a parameter before the acknowledgement is read", "wed w02 kfa kfa"},
		{"an answer overtakes keys", "+1e +c8 wed kfa . w04 kfa k1e ke0 k48"},
		{"but doesn't split one", "+c8 +1e ke0 wee k48 kee k1e"},
		{"keys are dropped while scanning is off", "wf5 kfa +1e +30 -1e wf4 kfa -30"},
		{"but no release is", "+2a k2a wf5 kfa -2a . wf4 kfa kaa"},
		{"a reset forgets keys", "+1e +30 wf5 wff kfa kaa . -1e . +1e k1e"},
		{"waiting keys follow the translation", "+1e c60 w03 k1c"},
	})
}

func TestKeyboardBacklogKeepsReleases(t *testing.T) {
	k := newWired8042(t)
	k.play("+2a +1d")
	for range 2 * KeyBacklog {
		k.play("+1e -1e")
	}
	k.play("+30 -2a -00")
	got, _ := k.serve()
	if len(got) > KeyBacklog || len(got) < KeyBacklog-3 {
		t.Errorf("%d bytes waited", len(got))
	}
	for _, code := range []byte{0x2a, 0x1d, 0x1e, 0x30} {
		if down, up := bytes.Count(got, []byte{code}), bytes.Count(got, []byte{code | 0x80}); down != up {
			t.Errorf("key %#x: %d presses, %d releases", code, down, up)
		}
	}
}
