package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// command declares one of duet's commands.
type command struct {
	name string // such as "vm start"
	old  string // a released spelling, which help doesn't list
	// args are placeholders: [OPTIONAL], MANY..., and a|b for fixed words. VM, HOST, USER, LOGIN,
	// SNAPSHOT, JOB, FILE, FOLDER and FIELD are completed. [HOST] is taken out of env.args, into
	// env.host.
	args        string
	short, long string
	example     string
	flags       func(f *pflag.FlagSet)

	alone bool // its noun alone stands for it
	json  bool // it has --json
	asks  bool // it has --yes, and asks by itself
	jobs  bool // a host without jobs lacks its routes
	// vmByFlag says that --vm may stand for its first argument, which a subcommand could hide.
	vmByFlag bool
	// vmFields says that its FIELD=VALUE are a VM's, and may be given as flags.
	vmFields bool
	// loss says what the command destroys, in sentences, or nothing. A person is asked first.
	loss    func(ctx context.Context, e env) (string, error)
	scope   scope
	offline func(env) bool // reports that it needs no host this time
	endless bool           // --timeout doesn't bound it as a whole
	run     func(ctx context.Context, e env) error
}

// helpWidth is the length of a line of help.
const helpWidth = 100

// run carries out a command line.
func run(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	t := newTree(env{in: in, out: out, notes: notes})
	t.root.SetArgs(t.normalize(args))
	if cmd, err := t.root.ExecuteContextC(ctx); err != nil { // of a flag: commands return none to cobra
		if unknown := t.unknown(cmd, cmd.Flags().Args()); unknown != nil {
			return unknown
		}
		if _, runs := t.declared[cmd]; !runs && cmd.HasSubCommands() {
			return missingVerb(cmd)
		}
		return fmt.Errorf("%w: %w: %s", errUsage, err, synopsis(cmd))
	}
	return t.err
}

// tree is the cobra commands, for one run.
type tree struct {
	root     *cobra.Command
	declared map[*cobra.Command]command
	base     env
	err      error // of the command that has run
}

func newTree(base env) *tree {
	t := &tree{base: base, declared: map[*cobra.Command]command{}, root: &cobra.Command{
		Use: "duet", Long: overview, Version: version(), SilenceErrors: true, SilenceUsage: true,
	}}
	t.root.SetOut(base.out)
	t.root.SetErr(base.notes)
	t.root.SetVersionTemplate("duet {{.Version}}\n")
	t.root.SetUsageTemplate(strings.NewReplacer(
		"FlagUsages", fmt.Sprint("FlagUsagesWrapped ", helpWidth),
		"if .Runnable", "if and .Runnable (not (and .HasSubCommands .DisableFlagsInUseLine))", // not a noun alone
	).Replace(t.root.UsageTemplate()))
	targetFlags(t.root.PersistentFlags())
	t.root.PersistentFlags().Duration("timeout", 2*time.Minute, "how long to wait for a host")
	_ = t.root.RegisterFlagCompletionFunc("login", t.completer("LOGIN")) // the flag exists
	t.group(t.root)
	for _, n := range nouns {
		t.group(t.node(n.name)).Short = n.short
	}
	for _, c := range commands() {
		t.declare(c.name, c)
		if c.old != "" {
			c.long = fmt.Sprintf("%s\n\nThis is an older spelling of duet %s.", c.long, c.name)
			t.declare(c.old, c)
		}
		if c.alone {
			c.old, _, _ = strings.Cut(c.name, " ")
			t.declare(c.old, c)
		}
	}
	t.root.InitDefaultVersionFlag()
	t.root.InitDefaultCompletionCmd()
	t.root.InitDefaultHelpCmd()
	plain := t.root.HelpFunc()
	help := func(cmd *cobra.Command, args []string) {
		// pflag prints [=true|false] after a switch, unless its value's IsBoolFlag is hidden.
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() == "bool" {
				f.Value = struct{ pflag.Value }{f.Value}
			}
		})
		plain(cmd, args)
	}
	t.root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if t.err = t.unknown(cmd, cmd.Flags().Args()); t.err == nil {
			help(cmd, args)
		}
	})
	t.node("help").Run = func(_ *cobra.Command, args []string) {
		cmd, rest, _ := t.root.Find(args) // it fails only for a root that takes no arguments
		if t.err = t.unknown(cmd, rest); t.err == nil {
			cmd.InitDefaultHelpFlag()
			help(cmd, nil)
		}
	}
	return t
}

// node returns the cobra command with that name, and makes it if there is none.
func (t *tree) node(name string) *cobra.Command {
	cmd := t.root
	for word := range strings.FieldsSeq(name) {
		i := slices.IndexFunc(cmd.Commands(), func(c *cobra.Command) bool { return c.Name() == word })
		if i >= 0 {
			cmd = cmd.Commands()[i]
			continue
		}
		child := &cobra.Command{Use: word}
		cmd.AddCommand(child)
		cmd = child
	}
	return cmd
}

// group makes cmd a noun, which needs a verb.
func (t *tree) group(cmd *cobra.Command) *cobra.Command {
	cmd.Use, cmd.DisableFlagsInUseLine, cmd.Args = cmd.Name()+" COMMAND", true, cobra.ArbitraryArgs
	cmd.Run = func(cmd *cobra.Command, args []string) {
		if t.err = t.unknown(cmd, args); t.err == nil {
			t.err = missingVerb(cmd)
		}
	}
	return cmd
}

// declare adds a command under one of its names. An old spelling may be a noun: duet vm NAME.
func (t *tree) declare(name string, c command) {
	cmd := t.node(name)
	noun := cmd.Runnable()
	if !noun {
		cmd.Use, cmd.Hidden = strings.TrimSpace(cmd.Name()+" "+c.args), name != c.name
		cmd.Short, cmd.Long, cmd.Example = c.short, c.description(), "  "+c.example
		cmd.Args, cmd.ValidArgsFunction = cobra.ArbitraryArgs, t.completer(c.args)
	}
	f := cmd.Flags()
	if c.flags != nil {
		c.flags(f)
	}
	if c.vmFields {
		addFieldFlags(f)
	}
	// Scripts pass these two to any command.
	f.Bool("json", false, "print the API's answer as JSON")
	f.Bool("yes", false, "don't ask for confirmation")
	f.Lookup("json").Hidden, f.Lookup("yes").Hidden = noun || !c.json, noun || c.loss == nil && !c.asks
	// It fails for a command without such a flag.
	_ = cmd.RegisterFlagCompletionFunc("vm", t.completer("VM..."))
	_ = cmd.RegisterFlagCompletionFunc("snapshot", t.completer("SNAPSHOT..."))
	if c.name == "audit" { // elsewhere --user is CHAP's
		_ = cmd.RegisterFlagCompletionFunc("user", t.completer("USER..."))
	}
	t.declared[cmd] = c
	cmd.Run = func(cmd *cobra.Command, args []string) {
		switch t.err = t.unknown(cmd, args); {
		case t.err != nil:
		case noun && len(args) < c.least():
			t.err = missingVerb(cmd)
		default:
			t.err = c.execute(cmd.Context(), t.env(cmd, args))
		}
	}
}

func (t *tree) env(cmd *cobra.Command, args []string) env {
	e := t.base
	e.args, e.flags, e.synopsis = args, cmd.Flags(), synopsis(cmd)
	e.json, e.yes, e.timeout = e.on("json"), e.on("yes"), e.duration("timeout")
	return e
}

func synopsis(cmd *cobra.Command) string { return strings.TrimSuffix(cmd.UseLine(), " [flags]") }

// description is what help says of the command.
func (c command) description() string {
	var text []string
	for paragraph := range strings.SplitSeq(c.short+". "+c.long, "\n\n") {
		text = append(text, wrap(paragraph, ""))
	}
	return strings.TrimSpace(strings.Join(text, "\n"))
}

// least is the number of arguments that the command needs.
func (c command) least() int { return len(c.needed()) }

func (c command) needed() []string {
	return slices.DeleteFunc(strings.Fields(c.args), func(word string) bool { return word[0] == '[' })
}

// takes reports whether the command takes as many as n arguments.
func (c command) takes(n int) bool {
	return n <= len(strings.Fields(c.args)) || strings.Contains(c.args, "...")
}

// check returns the error for arguments or flags that the command doesn't take.
func (c command) check(e env) error {
	for _, word := range e.args[min(c.least(), len(e.args)):] {
		if len(word) > 1 && word[0] == '-' && !strings.Contains(c.args, "FILE") {
			return e.misuse("unknown flag: %.40s", word)
		}
	}
	switch missing := c.needed()[min(c.least(), len(e.args)):]; {
	case len(missing) == 1:
		return e.misuse("%s is missing", missing[0])
	case len(missing) > 1:
		return e.misuse("%s are missing", listed(missing))
	case !c.takes(len(e.args)):
		return e.misuse("too many arguments")
	case e.json && !c.json:
		return fmt.Errorf("%w: duet %s has no --json", errUsage, c.name)
	}
	return nil
}

// lowerNames takes DB for db: the names of VMs, their disks and snapshots have no capitals.
func (c command) lowerNames(e env) {
	for i, word := range strings.Fields(c.args) {
		if i < len(e.args) && slices.Contains([]string{"VM", "[VM]", "TO-VM", "DISK", "TO-DISK", "SNAPSHOT"}, word) {
			e.args[i] = strings.ToLower(e.args[i])
		}
	}
	for _, flag := range []string{"vm", "snapshot"} {
		if e.flags.Changed(flag) {
			_ = e.flags.Set(flag, strings.ToLower(e.text(flag))) // it takes any text
		}
	}
}

func (c command) execute(ctx context.Context, e env) (err error) {
	if c.vmByFlag && e.flags.Changed("vm") {
		e.args = append([]string{e.text("vm")}, e.args...)
	}
	if name := c.shadowedVM(ctx, e); name != "" {
		c, e.args = showCommand, []string{name}
	}
	if err := c.check(e); err != nil {
		return err
	}
	c.lowerNames(e)
	if e.args, err = e.withFieldFlags(); err != nil {
		return err
	}
	if c.scope == local || c.scope == unlessFolder && len(e.args) == len(strings.Fields(c.args)) || c.offline != nil && c.offline(e) {
		return c.run(ctx, e)
	}
	e, err = c.connect(ctx, e)
	defer e.target.close()
	if err == nil {
		err = confirm(ctx, e, c.loss)
	}
	if err != nil {
		return cured(ctx, e, c, err)
	}
	limited := ctx
	if !c.endless {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, e.timeout)
		defer cancel()
	}
	return cured(ctx, e, c, c.run(limited, e))
}

// normalize rewrites a command line so that cobra reads it as the released versions did, and finds
// the command wherever its flags stand:
//
//   - A flag may have one dash: -host.
//   - A switch gets its value, or cobra would take the noun behind it for one.
//   - A -- in front of the command means nothing.
//   - Any other word with one dash is an argument, such as a file or a user.
func (t *tree) normalize(args []string) []string {
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		return args
	}
	known := pflag.NewFlagSet("", pflag.ContinueOnError)
	known.Bool("help", false, "")
	walk(t.root, func(cmd *cobra.Command) { known.AddFlagSet(cmd.LocalFlags()) })
	flags, words := []string{}, []string{}
	for i := 0; i < len(args); i++ {
		word := args[i]
		if long := map[string]string{"-h": "--help", "-v": "--version"}[word]; long != "" {
			word = long
		}
		name, _, valued := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(word, "-"), "-"), "=")
		flag, long := known.Lookup(name), "--"+strings.TrimLeft(word, "-")
		switch {
		case word == "--" && len(words) > 0:
			words, i = append(words, args[i+1:]...), len(args)
		case word == "--":
		case flag == nil && !strings.HasPrefix(word, "--"), !strings.HasPrefix(word, "-"):
			words = append(words, word)
		case valued:
			flags = append(flags, long)
		case flag == nil, flag.NoOptDefVal != "":
			flags = append(flags, long+"=true")
		case i+1 < len(args):
			flags, i = append(flags, long+"="+args[i+1]), i+1
		default: // its value is missing, and cobra says so
			return append(words, long)
		}
	}
	dashed := slices.IndexFunc(words, func(word string) bool { return strings.HasPrefix(word, "-") })
	if dashed < 0 {
		return append(words, flags...)
	}
	return slices.Concat(words[:dashed], flags, []string{"--"}, words[dashed:])
}

// walk visits cmd and all commands below it.
func walk(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, child := range cmd.Commands() {
		walk(child, visit)
	}
}

// wrap breaks a text into lines that begin with indent.
func wrap(text, indent string) string {
	var b strings.Builder
	line := ""
	for _, word := range strings.Fields(text) {
		if line != "" && len(indent)+len(line)+1+len(word) > helpWidth {
			b.WriteString(indent + line + "\n")
			line = ""
		}
		line = strings.TrimSpace(line + " " + word)
	}
	return b.String() + indent + line + "\n"
}
