package nocloud

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	// Each item has a "Z" in it.
	for shape, config := range map[string]func(n int) Config{
		"duplicate keys": func(n int) Config { return Config{UserData: "#cloud-config\n" + strings.Repeat("Z: 1\n", n)} },
		"comments": func(n int) Config {
			return Config{UserData: "#cloud-config\na:\n  b: 1\n" + strings.Repeat("  # Z\n\n", n)}
		},
		"lists in lists": func(n int) Config {
			return Config{Network: "version: 2\na: " + strings.Repeat("[Z,", n) + strings.Repeat("]", n)}
		},
		"aliases": func(n int) Config {
			return Config{Network: "version: 2\na: &a [" + strings.Repeat("Z,", n) + "]\nb: [" + strings.Repeat("*a,", n) + "]"}
		},
		"a key's options": func(n int) Config { return Config{SSHKeys: []string{strings.Repeat("aaaZ ", n) + key}} },
	} {
		tenfold.Check(t, shape, 300, func(n int) tenfold.Parse {
			c := config(n)
			return func() (int, error) {
				b, err := Image(c, "id", "db")
				files := filesOf(b)
				return strings.Count(files["user-data"]+files["network-config"], "Z") + strings.Count(files["meta-data"], "aaaZ "), err
			}
		})
	}
}
