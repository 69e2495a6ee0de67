package nativetest

import (
	"regexp"
	"slices"

	"github.com/duet-ft/duet/image/internal/released"
)

func mask(command, value, with string) released.Mask {
	return released.Mask{Command: regexp.MustCompile(command), Value: regexp.MustCompile("(?m)" + value), With: with}
}

// jsonNumbers masks the values of some fields. They must still be there, and be numbers.
func jsonNumbers(command, fields string) released.Mask {
	return mask(command, `(\.(?:`+fields+`) = )-?[\d.e+-]+$`, "${1}N")
}

// rowNumbers masks the numbers in the lines that begin in a certain way. No such line has more than
// six, and each mask replaces one.
func rowNumbers(command, begins string) []released.Mask {
	return slices.Repeat([]released.Mask{mask(command, `^((?:`+begins+`).*?)\d+(?:\.\d+)?`, "${1}N")}, 6)
}

const showsVM = `^(vm show guest|vm guest)`

// cliMasks are the values that differ between two runs of the same program.
var cliMasks = slices.Concat([]released.Mask{
	// Times and durations.
	mask(``, `\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z`, "RFC3339"),
	mask(``, `\d{4}-\d\d-\d\d \d\d:\d\d:\d\d`, "DATETIME"),
	mask(showsVM, `^(guest time +)[\d.ms]+$`, "${1}DURATION"),

	// Whatever takes ten seconds reports its progress.
	mask(``, `^((disk \w+ of )?VM \w+|host [ab]|move): .*(\d+ %, .*|\d+ s|iB/s)\n`, ""),

	// IDs and secrets.
	mask(``, `\d{8}-\d{6}-[0-9a-f]{10}`, "BACKUP-ID"),
	mask(`^vm (create|set|show|import) (db|orders|twin|copy|mail|windows|\.\./)`, `[0-9a-f]{2}(:[0-9a-f]{2}){5}`, "MAC"),
	mask(`^vm .*--json`, `^(\.id = )"[a-z2-7]{10}"`, "${1}JOB-ID"),
	mask(`^(vm|backup) `, `[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`, "UUID"),
	mask(`^user add`, `\b[a-z2-7]{26}\b`, "TOKEN"),
	mask(`^(login|logout|pair list)`, `(user [\w.-]+-)[a-z2-7]{4}\b`, "${1}SUFFIX"),
	mask(`^backup key`, `age1[0-9a-z]{58}`, "PUBLIC-KEY"),

	// Counters and measurements.
	jsonNumbers(`^(status|vm list|vm show|host)`, `(counters|usage)\.[\w.]+|open_files|available_bytes|`+
		`clock_ns|(copy_lag|lag|echo|link)_ms|lsn|position|verified`),
	// A backup's size includes its manifest, whose times vary in length.
	jsonNumbers(`^(vm backup|backup list) `, `stored_bytes`),
	jsonNumbers(`^backup verify `, `(done|total)_bytes`),
	mask(`^vm record`, `\d+ (bytes of VM guest, up to position) \d+`, "N $1 N"),
	mask(`^(status|host)`, `\d+( MiB of \d+ free)`, "N$1"),
},
	rowNumbers(showsVM, `(position|lag|LSN|exits|log|inputs placed|throttled|network|output delay|round trip)  `),
)
