package main

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
)

// TestTyped wants what people type to do the same as the manual's spelling, or to be refused.
func TestTyped(t *testing.T) {
	do := func(line string) (string, error) {
		h, out := &host{}, &bytes.Buffer{}
		err := run(t.Context(), append(serve(t, h).flags(), strings.Fields(line)...), strings.NewReader(""), out, io.Discard)
		return fmt.Sprint(out, h.asked), err
	}
	for _, c := range [][2]string{
		{"vm show DB", "vm show db"},
		{"events --vm DB", "events --vm db"},
		{"disk grow DB Root 20GB", "disk grow db root 20G"},
		{"vm clone DB copy --memory 1.5GB", "vm clone db copy --memory 1536"},
		{"--cpus 2 vm create db --disk 4GB --nic2 vlan=3,mtu=9000", "vm create db --disk 4G cpus=2 nic2=vlan=3,mtu=9000"},
		{"vm set --router DB --memory 4G --no_freeze=no --vlan=", "vm set db router=yes memory=4G no_freeze=no vlan="},
		{"vm set db --start-after a,b --rtc Europe/Berlin", "vm set db start_after=a,b rtc=Europe/Berlin"},
	} {
		want, _ := do(c[1])
		if got, err := do(c[0]); err != nil || got != want {
			t.Errorf("%s: %v, %s, want %s", c[0], err, got, want)
		}
	}
	for _, c := range [][2]string{
		{"vm set db --cpus 2 cpus=4", "cpus is given twice"},
		{"vm set db --cpus 2 --cpus 4", "cpus is given twice"},
		{"vm set --cpus 2", "VM is missing"},
		{"vm set db --cd debian.iso", "unknown flag"},
		{"vm start db --cpus 2", "unknown flag"},
		{"vm import testdata/image --router no", "--router=no"},
	} {
		if _, err := do(c[0]); !strings.Contains(fmt.Sprint(err), c[1]) {
			t.Errorf("%s: %v, want %s", c[0], err, c[1])
		}
	}
}
