package tier

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestFind(t *testing.T) {
	for body, want := range map[string]string{
		`tier.In(t, "hosts") // why`:                          "[{p/a TestA hosts {0 0}}] true",
		`tier.In(t, "cpu", tier.Cost{Cores: 2, Minutes: 15})`: "[{p/a TestA cpu {2 15}}] true",
		`t.Parallel()`: "[{p/a TestA pure {0 0}}] true",

		`tier.In(t, name)`:     "[] false",
		`tier.In(t, "guests")`: "[] false",
		`tier.In(t, "cpu", tier.Cost{Cores: 3, Minutes: 1})`: "[] false",
		`tier.In(t, "cpu", tier.Cost{Cores: 1})`:             "[] false",
		"t.Parallel()\n\ttier.In(t, \"hosts\")":              "[] false",
	} {
		root, file := t.TempDir(), &fstest.MapFile{Data: []byte("func TestA(t *testing.T) {\n\t" + body + "\n}\n")}
		err := os.CopyFS(root, fstest.MapFS{
			"p/a_test.go": file, "dist/a_test.go": file, ".cache/a_test.go": file, ".gitignore": {Data: []byte("/dist/\n")},
		})
		if err != nil {
			t.Fatal(err)
		}
		if all, err := Find(root); fmt.Sprint(all, err == nil) != want {
			t.Errorf("%s: %v, %v; want %s", body, all, err, want)
		}
	}
}

func TestSelection(t *testing.T) {
	all := []Test{{"p/a", "TestA", Pure, Cost{}}, {"p/b", "TestB", "slow", Cost{}}, {"q/b", "TestC", "slow", Cost{}}}
	for line, want := range map[string]string{
		"-tier slow -v":                  "TestB TestC [-v] true",
		"-name n -tier pure,slow":        "TestA TestB TestC [] true",
		"-only ^p/ -except :TestB -tier": "TestA [-tier] true",
		"-tier slow -only /b:TestC":      "TestC [] true",
		"-tier ci":                       "[] false",
		"-only (":                        "[] false",
	} {
		s, rest := Cut(strings.Fields(line))
		tests, err := s.Of(all)
		got := ""
		for _, test := range tests {
			got += test.Name + " "
		}
		if got += fmt.Sprint(rest, err == nil); got != want {
			t.Errorf("%s: %s; want %s", line, got, want)
		}
	}
}
