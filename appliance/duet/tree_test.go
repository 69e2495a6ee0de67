package main

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/proxy"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/tier"
)

// duet runs a command line, and returns its standard output.
func duet(t *testing.T, in string, args ...string) (string, error) {
	t.Helper()
	var out bytes.Buffer
	notes := &text{}
	err := run(t.Context(), args, strings.NewReader(in), &out, notes)
	t.Logf("duet %s: %v\n%s", strings.Join(args, " "), err, notes)
	return out.String(), err
}

// TestHelp asks every command for its help, in each way.
func TestHelp(t *testing.T) {
	tier.OneGoroutine(t)
	t.Setenv("DUET_TOKEN", "s3cret")
	tree := newTree(env{})
	walk(tree.root, func(cmd *cobra.Command) {
		words := strings.Fields(cmd.CommandPath())[1:]
		var first string
		for _, line := range [][]string{append([]string{"help"}, words...), append(slices.Clip(words), "--help"), append([]string{"-h"}, words...)} {
			var out bytes.Buffer
			if err := run(t.Context(), line, nil, &out, io.Discard); err != nil || first != "" && out.String() != first {
				t.Errorf("%q: %v\n%s\nwant\n%s", line, err, &out, first)
			}
			first = out.String()
		}
		want := []string{"\n  " + cmd.CommandPath()}
		for _, child := range cmd.Commands() {
			if listed := strings.Contains(first, "\n  "+child.Name()+" "); listed == child.Hidden {
				t.Errorf("the help of %s lists %s: %t", cmd.CommandPath(), child.Name(), listed)
			}
		}
		if c, ok := tree.declared[cmd]; ok && !cmd.DisableFlagsInUseLine {
			want = append(want, c.args, c.example, c.description())
			if strings.Contains(first, "  --json ") != c.json || strings.Contains(first, "  --yes ") != (c.asks || c.loss != nil) {
				t.Errorf("%s: --json or --yes is wrong in\n%s", cmd.CommandPath(), first)
			}
			example := told("    " + c.example)[0][1:]
			if found, _, _ := tree.root.Find(tree.normalize(example)); tree.declared[found].name != c.name || checkDuet(example) != nil {
				t.Errorf("%s has the example %s: %v", c.name, c.example, checkDuet(example))
			}
		}
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				want = append(want, "--"+f.Name+" ")
			}
		})
		for _, part := range want {
			if !strings.Contains(first, part) || strings.Contains(first, "s3cret") {
				t.Errorf("the help of %s lacks %q, or has the token:\n%s", cmd.CommandPath(), part, first)
			}
		}
	})
}

// TestFlagKinds holds what normalize relies on: a flag takes a value everywhere or nowhere, and
// none hides a global one.
func TestFlagKinds(t *testing.T) {
	root, switches := newTree(env{}).root, map[string]bool{}
	walk(root, func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			is := f.NoOptDefVal != ""
			if was, seen := switches[f.Name]; seen && was != is || cmd != root && root.PersistentFlags().Lookup(f.Name) != nil {
				t.Errorf("--%s of %s differs from another one of that name", f.Name, cmd.CommandPath())
			}
			switches[f.Name] = is
		})
	})
}

// TestFlagsAnywhere puts a switch and a flag with a value before, between and behind the words.
func TestFlagsAnywhere(t *testing.T) {
	tier.In(t, "slow")
	words := strings.Fields("vm shutdown db")
	for at := range len(words) + 1 {
		s := serve(t, &host{})
		line := slices.Insert(slices.Clone(words), at, append([]string{"--wait"}, s.flags()...)...)
		if out, err := duet(t, "", line...); err != nil || out != "VM db has shut down\n" {
			t.Errorf("%q: %v, %q", line, err, out)
		}
	}
}

// FuzzCommandLine parses, and runs nothing: an input could name any host or file.
func FuzzCommandLine(f *testing.F) {
	for _, line := range []string{"-- --json", "-host a vm db -json", "--token", "vm -x -- --y", "- -- ---json=", "host --force restart b"} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		tree := newTree(env{})
		words := strings.Split(line, " ")
		once := tree.normalize(words)
		if len(once) > len(words)+1 {
			t.Errorf("%q has become %q", words, once)
		}
		_ = checkDuet(words)
	})
}

func TestVersion(t *testing.T) {
	defer func(was string) { build = was }(build)
	build = "0123456789ab"
	for _, word := range []string{"version", "--version"} {
		if out, err := duet(t, "", word); err != nil || out != "duet "+api.Release+" (0123456789ab)\n" {
			t.Errorf("%s: %v, %q", word, err, out)
		}
	}
}

// TestVMNamedList has people and logins get the list. testdata/released has the scripts.
func TestVMNamedList(t *testing.T) {
	p := newPair(t)
	p.a.extra = "list"
	p.logIn(t)
	if out, err := duet(t, "", "vm", "list"); err != nil || !strings.HasPrefix(out, "NAME ") {
		t.Errorf("vm list: %v, %q", err, out)
	}
	if out, err := duet(t, "", "vm", "show", "list"); err != nil || !strings.HasPrefix(strings.Join(strings.Fields(out), " "), "name list ") {
		t.Errorf("vm show list: %v, %q", err, out)
	}
}

func TestCompletion(t *testing.T) {
	p := newPair(t)
	p.logIn(t, "--name", "clinic")
	p.a.front.set(hangsUp)
	for line, want := range map[string]string{
		"vm start ": "db web", "vm start w": "web", "vm start db ": "", "start ": "db web", "disk copy db root ": "db web",
		"events --vm ": "db web", "host drain ": "a b", "host test ": "a b show stop", "vm force-start db ": "a b",
		"vm agent db p": "ping", "pair use ": "clinic", "--login ": "clinic", "vm sh": "show shutdown", "st": "status",
		"user remove mon": "monitor", "audit --user mon": "monitor", "vm set db start_": "start_after= start_delay= start_timeout=",
		"vm create db me": "memory=", "host set b static.g": "static.gateway= static.gateway6=", "host set p": "password plain_http= proxy.bypass= proxy.password proxy.url= proxy.user=",
		"vm rollback db ": "monday", "vm clone db db2 --snapshot ": "monday", "job cancel ": "long", "host set backup.s": "backup.secret_key backup.ssh_key=",
		"--host " + refusing(t) + " vm start ": "",
	} {
		out, err := duet(t, "", append([]string{cobra.ShellCompNoDescRequestCmd}, strings.Split(line, " ")...)...)
		words, _, _ := strings.Cut(out, ":")
		if got := strings.Join(strings.Fields(words), " "); err != nil || got != want {
			t.Errorf("%q: %v, %q, want %q", line, err, got, want)
		}
	}
	for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
		if out, err := duet(t, "", "completion", shell); err != nil || !strings.Contains(out, cobra.ShellCompRequestCmd) {
			t.Errorf("%s: %v, %.100q", shell, err, out)
		}
	}
	// Bash itself, with the part of the package bash-completion that the script needs.
	script := `duet() { ` + asProgram + `=1 "$0" "$@"; }; source <(duet completion bash)
		_get_comp_words_by_ref() { words=(duet vm start w); cword=3; cur=w; prev=start; }
		__start_duet; echo "${COMPREPLY[@]}"`
	if out, err := exec.CommandContext(t.Context(), "bash", "-c", script, must(os.Executable())).Output(); err != nil || string(out) != "web\n" {
		t.Errorf("bash: %v, %q", err, out)
	}
}

// TestCompletedFields compares the fields that are completed with the host's.
func TestCompletedFields(t *testing.T) {
	all := slices.Concat(fields(reflect.TypeFor[hostcfg.Config](), ""), fields(reflect.TypeFor[hostcfg.Alerts](), "alerts."),
		fields(reflect.TypeFor[hostcfg.Backup](), "backup."), fields(reflect.TypeFor[proxy.Settings](), "proxy."))
	offered := strings.Fields(hostFields)
	want := []string{"certificate", "password", "storage", "update_key"}
	for _, name := range all {
		group := slices.ContainsFunc(all, func(other string) bool { return strings.HasPrefix(other, name+".") })
		if field, _, _ := strings.Cut(name, "."); !group && !slices.Contains([]string{"peer", "storage", "mirror"}, field) {
			want = append(want, name)
		}
	}
	if slices.Sort(want); !slices.Equal(offered, want) {
		t.Errorf("hostFields is\n%s, want\n%s", offered, want)
	}
	left := slices.DeleteFunc(fields(reflect.TypeFor[volume.Definition](), ""), func(name string) bool { return strings.Contains(name, ".") })
	known := slices.Clone(left)
	for _, word := range fieldWords("duet vm set") {
		c, err := parseChanges([]string{word})
		for name := range c.fields {
			if left = slices.DeleteFunc(left, func(s string) bool { return s == name }); !slices.Contains(known, name) {
				t.Errorf("a definition has no field %s", name)
			}
		}
		if err != nil {
			t.Errorf("%s: %v", word, err)
		}
	}
	if got := strings.Join(left, " "); got != "name uuid slot disks" { // fixed, or set by other words
		t.Errorf("completion lacks %s", got)
	}
}

// TestHelpWords keeps the project's former private words out of the help.
func TestHelpWords(t *testing.T) {
	private := regexp.MustCompile(`(?i)\b((the|host's) page|cure[sd]?|mend(s|ed)?|seed(s|ed|ing)?|shuts? out|warden|heir|deputy|` +
		`(a|its|running|both|two) cop(y|ies)|(go|goes|went) on|anew|needs a look|stands still|set aside|runs twice)\b`)
	var all string
	walk(newTree(env{}).root, func(cmd *cobra.Command) {
		var out bytes.Buffer
		if err := run(t.Context(), append([]string{"help"}, strings.Fields(cmd.CommandPath())[1:]...), nil, &out, io.Discard); err != nil {
			t.Fatal(err)
		}
		text := strings.Join(strings.Fields(out.String()), " ")
		if all += text; private.MatchString(text) {
			t.Errorf("the help of %s says %q", cmd.CommandPath(), private.FindAllString(text, -1))
		}
	})
	for _, word := range []string{"primary", "secondary", "failover", "fence", "state transfer", "web UI", "import", "fix", "maintenance mode"} {
		if !strings.Contains(all, word) {
			t.Errorf("no help says %q", word)
		}
	}
}

func TestShutdown(t *testing.T) {
	for line, want := range map[string]string{
		"host shutdown":           "/v1/host/shutdown {}",
		"host shutdown b --force": `/v1/host/shutdown?host=b {"force":true}`,
		"pair shutdown":           "/v1/pair/shutdown {}",
		"pair shutdown --json":    "/v1/pair/shutdown {}",
	} {
		asked := &text{}
		s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				answerJSON(w, api.Status{Host: api.Host{Name: "a", Peer: "b"}})
				return
			}
			io.WriteString(asked, r.URL.String()+" "+string(must(io.ReadAll(r.Body))))
			answerJSON(w, api.Shutdown{Line: "it powers off"})
		}))
		defer s.Close()
		out, err := duet(t, "", append(strings.Fields(line), "--host", s.Listener.Addr().String())...)
		if err != nil || asked.String() != want || !strings.Contains(out, "it powers off") || (out[0] == '{') != strings.Contains(line, "json") {
			t.Errorf("%s: %v, %q; the host got %q", line, err, out, asked)
		}
	}
}
