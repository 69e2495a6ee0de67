package loader

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	const cfg = "/boot/grub/grub.cfg"
	// In each shape the entry that is chosen has n arguments.
	entry := func(n int) string { return "menuentry last {\nlinux /vmlinuz" + tenfold.Lines(n, " a%d") + "\n}\n" }
	for shape, of := range map[string]func(n int) map[string]string{
		"entries without Linux before the one with it": func(n int) map[string]string {
			return map[string]string{cfg: tenfold.Lines(n, "submenu s%[1]d {\nmenuentry e%[1]d {\nset v%[1]d=1\n}\n}\n") + entry(n)}
		},
		"variables in one word, and braces that never close": func(n int) map[string]string {
			return map[string]string{cfg: "set v=1\necho " + strings.Repeat(`"$v"x`, 10*n) + ` "` + strings.Repeat("${", 10*n) + "\"\n" + entry(n)}
		},
		"options of a specified entry": func(n int) map[string]string {
			return map[string]string{"/boot/loader/entries/a.conf": "linux /vmlinuz\n" + tenfold.Lines(n, "options a%d\n")}
		},
		"labels of extlinux": func(n int) map[string]string {
			return map[string]string{"/boot/extlinux.conf": "label first\nlinux /vmlinuz\n" + tenfold.Lines(n, "append a%d\n") + tenfold.Lines(n/5, "label l%d\n")}
		},
	} {
		tenfold.Check(t, shape, 200, func(n int) tenfold.Parse {
			f := files(of(n))
			return func() (int, error) {
				e, err := Default(f, "/boot")
				if err != nil {
					return 0, err
				}
				return len(e.Args), nil
			}
		})
	}
}
