package main

import "testing"

func TestDelaysAroundEachLock(t *testing.T) {
	for source, want := range map[string]string{
		"\td.mu.Lock() // why\n":   "\trandomDelay(); d.mu.Lock() // why\n",
		"\t\tmu.RUnlock()\n":       "\t\tmu.RUnlock(); randomDelay()\n",
		"\tdefer d.mu.Unlock()\n":  "\tdefer randomDelay(); defer d.mu.Unlock()\n",
		"\tif mu.TryLock() {\n":    "\tif mu.TryLock() {\n",
		"\t// as d.mu.Lock() does": "\t// as d.mu.Lock() does",
	} {
		if got := delayed(source); got != want {
			t.Errorf("%q becomes %q, want %q", source, got, want)
		}
	}
}
