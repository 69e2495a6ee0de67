package iscsi

import (
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "keys", 400, func(n int) tenfold.Parse {
		text := []byte(tenfold.Lines(n, "X-key%04d=1\x00"))
		return func() (int, error) {
			l, err := parseKeys(text)
			return len(l), err
		}
	})
	tenfold.Check(t, "targets", 80, func(n int) tenfold.Parse {
		text := []byte(tenfold.Lines(n, "TargetName=iqn.2026-01.example:%d\x00TargetAddress=192.0.2.1:3260,1\x00"))
		return func() (int, error) {
			list, err := parseTargets(text, "192.0.2.1:3260")
			return len(list), err
		}
	})
}
