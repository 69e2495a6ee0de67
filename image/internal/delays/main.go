// Command delays writes an overlay for go test in which packages wait at random, for up to 33 ms,
// before they lock a mutex and after they unlock one. That shows races of logic, which the race
// detector can't see: a check and an act under two separate locks.
//
//	go run ./image/internal/delays OUT DIRECTORY...
//
// OUT is a directory; it gets overlay.json. The packages are those in and below each DIRECTORY.
// Their tests stay as they are, and so do all line numbers.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

var (
	locks   = regexp.MustCompile(`(?m)^(\t+)([\w.]+\.R?Lock\(\))`)
	unlocks = regexp.MustCompile(`(?m)^(\t+[\w.]+\.R?Unlock\(\))`)
	defers  = regexp.MustCompile(`(?m)^(\t+)(defer [\w.]+\.R?Unlock\(\))`)
	clause  = regexp.MustCompile(`(?m)^package \w+`)
)

// delayFile is added to each package. Most calls don't wait; of the others, as many wait for
// microseconds as for milliseconds. None waits in a bubble of synctest, known by its year: a sleep
// under another mutex would never end there if a second goroutine waits for that mutex.
const delayFile = `

import (
	"math/rand/v2"
	"time"
)

func randomDelay() {
	if rand.IntN(8) == 0 && time.Now().UTC().Year() != 2000 {
		time.Sleep(time.Microsecond << rand.IntN(16))
	}
}
`

func delayed(source string) string {
	source = locks.ReplaceAllString(source, "${1}randomDelay(); $2")
	source = unlocks.ReplaceAllString(source, "$1; randomDelay()")
	return defers.ReplaceAllString(source, "${1}defer randomDelay(); $2")
}

func main() {
	log.SetFlags(0)
	if len(os.Args) < 3 {
		log.Fatal("usage: delays OUT DIRECTORY...")
	}
	if err := write(os.Args[1], os.Args[2:]); err != nil {
		log.Fatal("delays: ", err)
	}
}

func write(out string, dirs []string) error {
	files := map[string]string{} // their new text, by path
	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			b, err := os.ReadFile(path)
			if text := delayed(string(b)); text != string(b) {
				files[path] = text
				files[filepath.Join(filepath.Dir(path), "random_delay.go")] = clause.FindString(text) + delayFile
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	if len(files) == 0 {
		return errors.New("no mutex is locked there")
	}
	replace, errs := map[string]string{}, []error{os.MkdirAll(out, 0o755)}
	for path, text := range files {
		replace[path] = filepath.Join(out, fmt.Sprint(len(replace), ".txt"))
		errs = append(errs, os.WriteFile(replace[path], []byte(text), 0o644))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	return errors.Join(append(errs, err, os.WriteFile(filepath.Join(out, "overlay.json"), overlay, 0o644))...)
}
