package main

import (
	"os"
	"path/filepath"
	"strings"
)

// probeCards has the kernel look once more for drivers of the network cards that have none; pci is that bus in sysfs. The driver qed wants a
// firmware file when it finds its card, and the kernel looked before it had a root file system. duet host check names a card that stays without.
func probeCards(pci string) {
	devices, _ := filepath.Glob(filepath.Join(pci, "devices/*")) // the pattern is right
	for _, dir := range devices {
		class, _ := os.ReadFile(filepath.Join(dir, "class")) // a device that has gone has none
		if _, err := os.Lstat(filepath.Join(dir, "driver")); err != nil && strings.HasPrefix(string(class), "0x02") {
			_ = os.WriteFile(filepath.Join(pci, "drivers_probe"), []byte(filepath.Base(dir)), 0o600)
		}
	}
}
