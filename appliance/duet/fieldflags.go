package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// fieldNote is the annotation that names the VM field for which a flag stands.
const fieldNote = "field"

// addFieldFlags lets --FIELD VALUE stand for FIELD=VALUE, unless the command has such a flag itself.
func addFieldFlags(flags *pflag.FlagSet) {
	words := []string{"ram", "nic"}
	for n := range vmfield.MaxNICs {
		words = append(words, fmt.Sprint("nic", n+1))
	}
	for _, f := range vmfield.All {
		if f.Type != vmfield.Object && !strings.HasPrefix(f.Name, "disks.") {
			words = append(words, f.Name, f.Word)
		}
	}
	for _, word := range words {
		// People mean an ISO by --cd and a card by --network, which those fields are not.
		if word == "" || word == "cd" || word == "network" {
			continue
		}
		for _, name := range []string{word, strings.NewReplacer("_", "-", ".", "-").Replace(word)} {
			if flags.Lookup(name) != nil {
				continue
			}
			flags.StringArray(name, nil, "")
			flag := flags.Lookup(name)
			flag.Hidden, flag.Annotations = true, map[string][]string{fieldNote: {word}}
			if vmfield.Find(word).Type == vmfield.Bool {
				flag.NoOptDefVal = "true"
			}
		}
	}
}

// withFieldFlags returns the arguments, followed by FIELD=VALUE for each of those flags.
func (e env) withFieldFlags() (args []string, err error) {
	args = slices.Clone(e.args)
	isAnswer := func(word string) bool {
		_, ok := typedValue(vmfield.Field{Type: vmfield.Bool}, word).(bool)
		return ok
	}
	e.flags.Visit(func(flag *pflag.Flag) {
		for _, field := range flag.Annotations[fieldNote] {
			// An import would take the "no" of --router no for the VM's name.
			if flag.NoOptDefVal != "" && slices.ContainsFunc(e.args[1:], isAnswer) {
				err = e.misuse("write --%s=yes or --%[1]s=no", flag.Name)
			}
			for _, value := range flag.Value.(pflag.SliceValue).GetSlice() {
				args = append(args, field+"="+value)
			}
		}
	})
	return args, err
}
