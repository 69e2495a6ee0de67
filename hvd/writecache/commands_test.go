package writecache

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
)

// carryOut has the volume carry out all that a Cache asks for, and lists it.
func carryOut(c *Cache) (all []string) {
	for next := c.Next(); len(next) > 0; next = c.Next() {
		for _, x := range next {
			all = append(all, fmt.Sprintf("%d: disk %d, %d+%d", x.Op, x.Disk, x.Sector, x.Len))
			c.Done(x, true)
		}
	}
	return all
}

// TestCommands looks at what the volume is asked for, and in which order.
func TestCommands(t *testing.T) {
	var c Cache
	for sector := range uint64(32) { // one after the other: one command
		c.Write(0, 100+sector, filled(1))
	}
	for range 3 { // the same again before its turn: once
		c.Write(1, 7, filled(2))
	}
	if n := c.Flush(); n != 35 || c.Flush() != 35 {
		t.Errorf("the flush waits for %d changes, want 35, and one behind it for the same", n)
	}
	c.Discard(0, 96, 800)
	c.Discard(0, 4000, 8)
	c.Write(0, 101, filled(3))
	if !c.Touches(0, 4007, 3) || !c.Touches(1, 0, 8) || c.Touches(1, 8, 100) || c.Touches(0, 0, 96) {
		t.Error("Touches doesn't tell what is yet to be changed")
	}
	want := []string{
		"0: disk 0, 100+32", "0: disk 1, 7+1", "2: disk 0, 0+0",
		"1: disk 0, 96+800", "1: disk 0, 4000+8", "2: disk 0, 0+0",
		"0: disk 0, 101+1",
	}
	if got := carryOut(&c); !slices.Equal(got, want) {
		t.Errorf("the volume is asked for\n%q, want\n%q", got, want)
	}
	c.Flush()
	carryOut(&c)
	if c.Durable() != 38 || c.Bytes() != 0 || c.Epochs() != 0 {
		t.Errorf("%d changes are durable, %d bytes in %d epochs are here; want 38, and nothing", c.Durable(), c.Bytes(), c.Epochs())
	}
}

// TestSecondaryHearsEarly has a secondary hear that an epoch is durable before it has executed its end.
func TestSecondaryHearsEarly(t *testing.T) {
	var c Cache
	c.Write(0, 0, filled(1))
	c.Trim(1)
	if c.Bytes() == 0 {
		t.Error("an epoch is gone that isn't over")
	}
	if n := c.Flush(); n != 1 || c.Durable() != 1 || c.Bytes() != 0 {
		t.Errorf("the flush waits for %d changes, %d are durable, and %d bytes are here", n, c.Durable(), c.Bytes())
	}
}

// TestSecondaryForgetsDiscards has a guest do nothing but discard. Its secondary keeps only what the volume lacks, and does just that when it takes over.
func TestSecondaryForgetsDiscards(t *testing.T) {
	var c Cache
	const behind, all = 2, 1000
	for n := range uint64(all) {
		c.Discard(0, n, 1)
		c.Trim(max(n+1, behind) - behind)
		if c.notes > behind {
			t.Fatalf("after %d discards, %d are here", n+1, c.notes)
		}
	}
	if c.Durable() != all-behind {
		t.Errorf("%d changes are durable, want %d", c.Durable(), all-behind)
	}
	if got, want := carryOut(&c), []string{"1: disk 0, 998+1", "1: disk 0, 999+1"}; !slices.Equal(got, want) {
		t.Errorf("the volume is asked for %q, want %q", got, want)
	}

	var early Cache // which hears of discards before it has executed them
	early.Discard(0, 0, 1)
	early.Trim(2)
	if n := early.Flush(); n != 1 || early.Epochs() != 0 || early.notes != 0 {
		t.Errorf("a flush waits for %d changes, and %d discards in %d epochs are here", n, early.notes, early.Epochs())
	}
}

// TestForce has something written past the Cache, so that the volume has to sync although nothing is here.
func TestForce(t *testing.T) {
	var c Cache
	c.Force()
	if got := carryOut(&c); !slices.Equal(got, []string{"2: disk 0, 0+0"}) || c.Epochs() != 0 {
		t.Errorf("the volume is asked for %q, and %d epochs are here", got, c.Epochs())
	}
}

// TestLongEpoch has a guest write much and never flush.
func TestLongEpoch(t *testing.T) {
	var c Cache
	data := bytes.Repeat([]byte{1}, MaxWrite)
	for i := range uint64(20) {
		c.Write(0, i*MaxWrite/SectorSize, data)
		carryOut(&c)
		if c.Bytes() > MaxEpoch {
			t.Fatalf("%d bytes are here after %d MiB", c.Bytes(), i+1)
		}
	}
}
