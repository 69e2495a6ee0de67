package offline

import (
	"net/http"
	"net/http/httptest"
	"os/exec"
	"testing"
)

func TestConfine(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	const cannotConnect = 7 // curl's exit code
	for variable, want := range map[string]int{"DUET_HOST": 0, "ADVERTISED": cannotConnect} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", "curl -sS --noproxy '*' $"+variable)
		cmd.Env = append(cmd.Environ(), variable+"="+server.URL)
		Confine(t, cmd)
		if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != want {
			t.Errorf("%s: %v, want exit code %d\n%s", variable, err, want, out)
		}
	}
}
