package page_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/daemon/ops"
)

// lacking are the operations that the web UI deliberately doesn't use, by the reason.
var lacking = map[string]string{
	"getStatus has the same, for the pair":              "listVMs getVM",
	"for other programs":                                "getMetrics getOpenAPI openVsock addLogin leaveMirror admit",
	"parts of the health check":                         "checkLogs checkClock checkNetwork",
	"a browser gets only encrypted host backups":        "getBackup restoreBackup",
	"the CLI keeps these large files on its computer":   "readVM writeVM",
	"the CLI's steps of an import; see openImport":      "importDisk insertCD getDiskSums resumeImport",
	"the web UI clones whole VMs":                       "copyDisk",
	"for bug reports":                                   "recordVM listPanics",
	"hardware is qualified once, with the CLI's report": "beginHostTest getHostTest endHostTest measureSpeed",
	"unattended updates are set up by script":           "scheduleUpdates",
}

// TestOperationsLacking wants each operation either used by a script, by its ID, or listed above.
func TestOperationsLacking(t *testing.T) {
	var scripts strings.Builder
	files, _ := filepath.Glob("files/*.js")
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if file != "files/operations.js" && strings.Contains(string(text), "/v1/") {
			t.Errorf("%s spells out a route: use the operation's ID", file)
		}
		scripts.Write(text)
	}
	listed := map[string]bool{}
	for _, ids := range lacking {
		for id := range strings.FieldsSeq(ids) {
			listed[id] = true
		}
	}
	for _, op := range ops.All {
		if used := strings.Contains(scripts.String(), "'"+op.ID+"'"); used == listed[op.ID] {
			t.Errorf("%s: used by the web UI: %t; listed as lacking: %[2]t", op.ID, used)
		}
		delete(listed, op.ID)
	}
	for id := range listed {
		t.Errorf("there is no operation %s", id)
	}
}
