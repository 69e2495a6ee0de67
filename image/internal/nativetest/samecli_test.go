package nativetest

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/internal/released"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

const (
	cliScript      = "testdata/cli-script.txt"
	cliDifferences = "testdata/cli-differences.txt"
)

// TestCLIMatchesRelease runs a script with the last release's duet and with this one on the same
// pair, and compares exit status, standard output and standard error.
func TestCLIMatchesRelease(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	scriptText, err := os.ReadFile(cliScript)
	check(t, err)
	permittedText, err := os.ReadFile(cliDifferences)
	check(t, err)
	permitted, err := released.ParsePermitted(string(permittedText))
	check(t, err)
	script := released.Paragraphs(string(scriptText))
	commands := commandsOf(t, releasedProgram(t, "duet"), nil)
	checkCoverage(t, commands, script)

	// A command line is parsed before a login or a host is used, so one pair is enough for these.
	misuse := []string{"read"}
	for _, name := range commands {
		misuse = append(misuse, "2 duet "+name+" --no-such-flag")
	}
	all := slices.Concat(comparisonsOf(script, false), comparisonsOf(append(script, misuse), true))
	t.Cleanup(func() { // It runs after the parallel subtests.
		var found []released.Difference
		compared := 0
		for _, c := range all {
			if !c.finished {
				return
			}
			found, compared = append(found, c.found...), compared+c.compared
		}
		for _, d := range released.Without(permitted, found) {
			t.Errorf("%s has a difference that no longer occurs:\n%s", cliDifferences, d)
		}
		t.Logf("%d commands, %d comparisons, %d permitted differences", len(commands), compared, len(permitted))
	})
	for _, c := range all {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.permitted = permitted
			c.start(t)
			for _, section := range c.script {
				c.runSection(section[0], section[1:])
			}
			c.finished = true
		})
	}
}

// comparisonsOf divides the script among its pairs.
func comparisonsOf(script [][]string, saved bool) (all []*comparison) {
	way := map[bool]string{false: "token-", true: "login-"}[saved]
	for _, section := range script {
		name, begins := strings.CutPrefix(section[0], "pair ")
		switch {
		case begins:
			all = append(all, &comparison{name: way + name, saved: saved})
		case section[0] != "omit":
			c := all[len(all)-1]
			c.script = append(c.script, section)
		}
	}
	return all
}

// commandsOf asks a program for the commands below a path, as a shell's completion does.
func commandsOf(t *testing.T, program string, path []string) (names []string) {
	cmd := exec.CommandContext(t.Context(), program, slices.Concat([]string{"__complete"}, path, []string{""})...)
	cmd.Env = []string{"HOME=" + t.TempDir()}
	out, err := cmd.Output()
	check(t, err)
	for line := range strings.Lines(string(out)) {
		word, _, described := strings.Cut(line, "\t") // Arguments have no description.
		if described && !slices.Equal(path, []string{"help"}) {
			below := append(slices.Clone(path), word)
			names = append(append(names, strings.Join(below, " ")), commandsOf(t, program, below)...)
		}
	}
	return names
}

// checkCoverage requires that the script runs or omits each command. A refusal doesn't count, and
// a group such as "disk" counts with its commands.
func checkCoverage(t *testing.T, commands []string, script [][]string) {
	run, omitted := map[string]bool{}, map[string]bool{}
	for _, section := range script {
		for _, line := range section[1:] {
			exit, rest, _ := strings.Cut(line, " duet ")
			names, reason, _ := strings.Cut(line, ": ")
			switch {
			case section[0] == "omit":
				for name := range strings.SplitSeq(names, ", ") {
					omitted[name] = reason != ""
				}
			case (section[0] == "read" || section[0] == "change") && exit[0] == '0':
				run[longestCommand(commands, rest)] = true
			}
		}
	}
	for _, name := range commands {
		group := !strings.Contains(name, " ") && slices.ContainsFunc(commands, func(other string) bool {
			return strings.HasPrefix(other, name+" ")
		})
		if !group && run[name] == omitted[name] {
			t.Errorf("%s must either run duet %s, or omit it with a reason", cliScript, name)
		}
		delete(omitted, name)
	}
	if len(omitted) > 0 {
		t.Errorf("%s omits what the release doesn't have: %q", cliScript, slices.Sorted(maps.Keys(omitted)))
	}
}

func longestCommand(commands []string, line string) (longest string) {
	for _, name := range commands {
		if strings.HasPrefix(line+" ", name+" ") && len(name) > len(longest) {
			longest = name
		}
	}
	return longest
}

// comparison runs a part of the script on one pair. Both programs share a computer, and so a saved login.
type comparison struct {
	workday
	name      string
	script    [][]string
	saved     bool // there is a saved login in place of the environment's token
	permitted []released.Difference
	old, now  string // the programs
	shell     *bufio.ReadWriter

	found    []released.Difference
	compared int
	finished bool
}

func (c *comparison) start(t *testing.T) {
	ctx, pair := startPair(t, pairlab.Config{BlankDisksMiB: []int{96, 96}, HostConfig: patient})
	c.workday = workday{powerRig{pair, t, ctx}, newComputer(ctx, t, pair)}
	c.old, c.now = releasedProgram(t, "duet"), c.c.program
	c.protectedOn("a")
	c.saveImages()

	witness := pair.WitnessLUN("a")
	ip, _, _ := net.SplitHostPort(witness.Portal)
	_, port, _ := net.SplitHostPort(pair.Target.Portal())
	syslog, err := net.Listen("tcp", "127.0.0.1:0") // Its backlog takes the few messages.
	check(t, err)
	t.Cleanup(func() { syslog.Close() })
	env := []string{
		"TZ=UTC", fmt.Sprintf("SYSLOG=%s:%d", lab.TargetIP, syslog.Addr().(*net.TCPAddr).Port),
		"TOKEN=" + pair.Token(), "PORTAL=" + net.JoinHostPort(ip, port), "WITNESS=" + witness.Portal,
		"CHAP=" + witness.User, "DUET_SECRET=" + witness.Secret,
	}
	for name, variables := range map[string][2]string{"a": {"DUET_HOST", "DUET_FINGERPRINT"}, "b": {"DUET_PEER", "DUET_PEER_FINGERPRINT"}} {
		h, err := pair.API(pair.Peer(name)).Host(ctx)
		check(t, err)
		address, upper := "="+pair.Host(name).IP(), strings.ToUpper(name)
		env = append(env, upper+address, "KEY_"+upper+"="+h.PeerFingerprint)
		if !c.saved {
			env = append(env, variables[0]+address, variables[1]+"="+h.PeerFingerprint, "DUET_TOKEN="+pair.Token())
		}
	}
	if c.saved {
		c.c.program = c.old
		c.c.logIn(pair)
	}
	c.startShell(env)
	c.emptyDirectory()
}

// startShell starts the shell that runs all commands. To connect the computer to the lab for each
// of them would take longer than most commands do.
func (c *comparison) startShell(env []string) {
	cmd := c.c.command([]string{"/bin/sh"}, env...)
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	cmd.Stderr = os.Stderr
	check(c.t, inErr, outErr, cmd.Start())
	c.t.Cleanup(func() {
		in.Close()
		_ = cmd.Wait() // The end of the test may have killed it.
	})
	c.shell = bufio.NewReadWriter(bufio.NewReader(out), bufio.NewWriter(in))
}

func (c *comparison) runInShell(program, command string) (o released.Output) {
	command, input, _ := strings.Cut(command, " <<< ")
	fmt.Fprintf(c.shell, "(cd work && echo \"%s\" | '%s' %s) >stdout 2>stderr; echo $?\n", input, program, command)
	check(c.t, c.shell.Flush())
	_, err := fmt.Fscanln(c.shell, &o.Exit)
	if err != nil {
		c.t.Fatalf("duet %s hasn't ended: %v", command, err)
	}
	stdout, outErr := os.ReadFile(filepath.Join(c.c.dir, "stdout"))
	stderr, errErr := os.ReadFile(filepath.Join(c.c.dir, "stderr"))
	check(c.t, outErr, errErr)
	o.Stdout, o.Stderr = string(stdout), string(stderr)
	return o
}

func (c *comparison) emptyDirectory() {
	dir := filepath.Join(c.c.dir, "work")
	check(c.t, os.RemoveAll(dir), os.Mkdir(dir, 0o700))
}

// runSection runs a paragraph of the script, whose head explains the kinds.
func (c *comparison) runSection(kind string, lines []string) {
	switch kind {
	case "prepare":
		c.runAll(c.old, lines)
	case "prepare with this release":
		c.runAll(c.now, lines)
	case "read":
		for _, line := range lines {
			c.compareReading(line)
		}
	case "change":
		was, is := c.runAll(c.old, lines), c.runAll(c.now, lines)
		for i, line := range lines {
			c.record(line, differences(line, was[i], is[i]))
		}
	default:
		c.t.Fatalf("%s has a section of the unknown kind %q", cliScript, kind)
	}
}

// compareReading repeats a command while the programs disagree, since an event or a measurement
// may arrive between their runs. A difference between the programs themselves shows every time.
func (c *comparison) compareReading(line string) {
	var found []released.Difference
	for range 20 {
		found = differences(line, c.runLine(c.old, line), c.runLine(c.now, line))
		if len(released.Without(found, c.permitted)) == 0 {
			break
		}
	}
	c.record(line, found)
}

func differences(line string, was, is released.Output) []released.Difference {
	_, command, _ := strings.Cut(line, " duet ")
	return released.Compare(command, was, is, cliMasks)
}

func (c *comparison) record(line string, found []released.Difference) {
	if strings.Contains(line, " duet ") {
		c.compared++
	}
	c.found = append(c.found, found...)
	for _, d := range released.Without(found, c.permitted) {
		c.t.Errorf("a script would see this difference; fix it, or give its reason in %s:\n%.3000s", cliDifferences, d)
	}
}

func (c *comparison) runAll(program string, lines []string) (outputs []released.Output) {
	c.emptyDirectory()
	for _, line := range lines {
		outputs = append(outputs, c.runLine(program, line))
		if strings.Contains(line, " duet vm ") || strings.Contains(line, " duet disk ") {
			c.disksAtRest()
		}
	}
	return outputs
}

// runLine checks the release's exit status, or else both programs could fail alike unnoticed.
func (c *comparison) runLine(program, line string) (o released.Output) {
	exits, command, ok := strings.Cut(line, " duet ")
	if !ok {
		c.direct(strings.Fields(line))
		return o
	}
	o = c.runInShell(program, command)
	if program == c.old && !slices.Contains(strings.Split(exits, ","), strconv.Itoa(o.Exit)) {
		c.t.Errorf("the release's duet %s: exit status %d, want %s\n%.500s%s", command, o.Exit, exits, o.Stdout, o.Stderr)
	}
	return o
}

// direct carries out a line of the script that is no command of duet.
func (c *comparison) direct(words []string) {
	switch verb, arg := words[0], words[len(words)-1]; verb {
	case "protected":
		c.protectedOn(arg)
	case "is":
		awaitOnBoth(c.ctx, c.t, c.Pair, words[1], arg)
	case "linked":
		c.linked(arg)
	case "keep":
		check(c.t, c.Keep(c.ctx, arg))
	case "kept":
		c.comesBack(c.Pair, "a", arg)
	case "mirrored":
		c.tolerant("")
	case "unmirrored":
		awaitVolume(c.ctx, c.t, c.Pair, false)
	case "witnessed":
		c.tolerant(c.WitnessLUN("a").Portal)
	case "boot":
		c.awaitOff(words[1:]...)
		for _, host := range words[1:] {
			check(c.t, c.Boot(host))
		}
		check(c.t, awaitSession(c.ctx, c.Pair))
	default:
		c.t.Fatalf("%s has the unknown line %q", cliScript, words)
	}
}

// linked waits until a stopped VM's processes have reached the state in which they stay.
func (c *comparison) linked(name string) {
	for _, host := range pairlab.Names {
		check(c.t, c.Wait(c.ctx, 50*time.Millisecond, "the processes of "+name, func(ctx context.Context) (bool, string) {
			vm, err := c.API(host).VM(ctx, name)
			return err == nil && vm.Role == "standby" && vm.Epoch > 0 && vm.Path != "", pairlab.Describe(vm, err)
		}))
	}
}
