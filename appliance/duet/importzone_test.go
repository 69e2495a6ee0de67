package main

import (
	"testing"
	"time"
)

func TestZoneLike(t *testing.T) {
	for _, c := range [][3]string{
		{"Europe/Vienna", "Europe/Vienna", "Europe/Vienna"},
		{"Europe/Vienna", "", "Europe/Berlin"}, // as on Windows, which has other names
		{"America/Toronto", "Europe/Vienna", "America/New_York"},
		{"Asia/Tokyo", "JST-9", "Etc/GMT-9"},
		{"Asia/Colombo", "", "Asia/Kolkata"},
		{"UTC", "", "UTC"},
		{"Pacific/Chatham", "", ""},
	} {
		local, err := time.LoadLocation(c[0])
		if got := zoneLike(local, time.Date(2025, 1, 5, 12, 0, 0, 0, time.UTC), c[1]); err != nil || got != c[2] {
			t.Errorf("%q: %q, %v", c, got, err)
		}
	}
}
