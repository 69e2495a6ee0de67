package main

import (
	"fmt"
	"os"
	"strings"
	"time"
)

// localZone returns the name of this computer's time zone, or "".
func localZone() string {
	name, set := os.LookupEnv("TZ")
	if !set {
		name, _ = os.Readlink("/etc/localtime") // Windows has none, and a container may have a copy
	}
	if _, inDirectory, ok := strings.Cut(name, "zoneinfo/"); ok {
		name = inDirectory
	}
	return zoneLike(time.Local, time.Now(), strings.TrimPrefix(name, ":"))
}

// usualZones has a zone for most rules of summer time, and for offsets that aren't whole hours.
const usualZones = `Europe/London Europe/Berlin Europe/Helsinki Atlantic/Azores Africa/Cairo Africa/Casablanca Asia/Jerusalem Asia/Beirut
	Asia/Tehran Asia/Kabul Asia/Kolkata Asia/Kathmandu Asia/Yangon Australia/Darwin Australia/Adelaide Australia/Sydney Pacific/Auckland
	America/St_Johns America/Halifax America/New_York America/Chicago America/Denver America/Los_Angeles America/Anchorage America/Santiago`

// zoneLike names a zone whose clocks agree with local's for the next year: the guess, if it does.
func zoneLike(local *time.Location, now time.Time, guess string) string {
	_, offset := now.In(local).Zone()
	fixed := fmt.Sprintf("Etc/GMT%+d", -offset/3600) // these names count westwards
	for _, name := range strings.Fields(guess + " UTC " + fixed + " " + usualZones) {
		zone, err := time.LoadLocation(name)
		agrees := err == nil
		for day := 0; agrees && day < 366; day++ {
			at := now.AddDate(0, 0, day)
			_, ours := at.In(local).Zone()
			_, theirs := at.In(zone).Zone()
			agrees = ours == theirs
		}
		if agrees {
			return name
		}
	}
	return ""
}
