package guest

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/duet-ft/duet/image/cache"
	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/step"
)

const (
	// MinimalMemoryMiB is enough for the minimal guest.
	MinimalMemoryMiB = 128
	// MinimalCmdline spares emulated hosts the ticks of an idle guest, and the kernel's self-tests
	// and tracing. The guest also boots without it.
	MinimalCmdline = "nohz=on mitigations=off cryptomgr.notests noreplace-smp " +
		"initcall_blacklist=tracer_init_tracefs,trace_eval_init,ftrace_check_for_weak_functions,slab_sysfs_init"
)

// labFiles has the minimal guest's packages and the lab's target, so the demo needs one download.
var labFiles = Variant{
	Name: "lab", Packages: []string{"linux-image-cloud-amd64", "busybox-static", "redis-server", "istgt"},
}

//go:embed minimal.sh
var minimalScript string

// BuildMinimal is Build for a guest that has Debian's kernel and Redis, the agent and the same
// login, but BusyBox in place of all else. It is for the demo, and for tests of the hosts.
func BuildMinimal(ctx context.Context, log func(line string)) (string, error) {
	return buildSmall(ctx, labFiles, "minimal", minimalScript, log)
}

// buildSmall runs a script like minimal.sh on the files of some packages, and keeps its image.
func buildSmall(ctx context.Context, of Variant, name, script string, log func(line string)) (string, error) {
	files, err := of.Extract(ctx, log)
	if err != nil {
		return "", err
	}
	tell := step.Begin(log, "guest: compiling its agent and making its disk")
	defer tell.End()
	agent, err := compile.Program(ctx, agentPkg)
	if err != nil {
		return "", err
	}
	conf, err := recipe.ReadFile("recipe/redis.conf")
	if err != nil {
		return "", err
	}
	dir, sum := filepath.Dir(files), sha256.Sum256(fmt.Appendf(nil, "%s%s%s%s", files, script, conf, agent))
	image := filepath.Join(dir, fmt.Sprintf("%s-%x.img", name, sum[:8]))
	if exists(image) {
		return image, nil
	}
	work, done, err := cache.Scratch(dir, "duet-guest-", remove)
	if err != nil {
		return "", err
	}
	defer done()
	for name, content := range map[string][]byte{"duet-agent": agent, "redis.conf": conf} {
		if err := os.WriteFile(filepath.Join(work, name), content, 0o755); err != nil {
			return "", err
		}
	}
	if err := new(builder).run(ctx, nil, io.Discard, "sh", "-c", script, "minimal.sh", files, work); err != nil {
		return "", err
	}
	if err := os.Rename(filepath.Join(work, "img"), image); err != nil {
		return "", err
	}
	return image, cache.Prune(filepath.Join(dir, name+"-*.img"), image)
}
