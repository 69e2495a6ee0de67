// Package sbom lists what is in the hosts' image, with versions and licences, in the format CycloneDX 1.5.
//
// # Place
//
// The list is a file of the host's page, so each host shows its own. A test here fails when that file is out of date, and "go test ./image/sbom
// -update" writes it anew. "go run ./image build" puts it beside the image. The package imports nothing of ours.
package sbom

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// File is where the list lies in the module.
const File = "hvd/daemon/page/files/sbom.json"

// Component is one thing in the image.
type Component struct {
	Type     string    `json:"type"`
	Name     string    `json:"name"`
	Version  string    `json:"version,omitempty"`
	PURL     string    `json:"purl,omitempty"`
	CPE      string    `json:"cpe,omitempty"`
	Licences []Licence `json:"licenses"`
}

// Licence is an expression of SPDX.
type Licence struct {
	Expression string `json:"expression"`
}

// Make returns the list for the module in the directory root.
func Make(root string) ([]byte, error) {
	all, err := others(root)
	if err != nil {
		return nil, err
	}
	modules, err := modules(root)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	b.WriteString(`{"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1, "components": [`)
	for i, c := range append(all, modules...) {
		line, _ := json.Marshal(c) // it has only texts
		fmt.Fprintf(&b, "%s\n%s", []string{"", ","}[min(i, 1)], line)
	}
	b.WriteString("\n]}\n")
	return b.Bytes(), nil
}

// goList runs go list as for the hosts' programs, and returns its lines.
func goList(root string, args ...string) ([]string, error) {
	cmd := exec.Command("go", append([]string{"list", "-tags=gokrazy,netgo,osusergo"}, args...)...)
	cmd.Dir, cmd.Env, cmd.Stderr = root, append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux", "GOARCH=amd64"), os.Stderr
	out, err := cmd.Output()
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' }), err
}

// modules are the Go modules in the programs that config.json names.
func modules(root string) (list []Component, err error) {
	var cfg struct {
		Packages, GokrazyPackages  []string
		InternalCompatibilityFlags struct{ InitPkg string }
	}
	b, err := os.ReadFile(filepath.Join(root, "config.json"))
	if err = cmp.Or(err, json.Unmarshal(b, &cfg)); err != nil {
		return nil, err
	}
	const format = "{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}} {{.Dir}}{{end}}{{end}}"
	lines, err := goList(root, slices.Concat([]string{"-deps", "-f", format, cfg.InternalCompatibilityFlags.InitPkg}, cfg.Packages, cfg.GokrazyPackages)...)
	if err != nil {
		return nil, err
	}
	slices.Sort(lines)
	for _, line := range slices.Compact(lines) {
		f := strings.SplitN(line, " ", 3)
		names, _ := filepath.Glob(filepath.Join(f[2], "[Ll][Ii][Cc][Ee][Nn]*")) // the pattern is well formed
		if len(names) == 0 {
			return nil, fmt.Errorf("module %s has no file with its licence", f[0])
		}
		text, err := os.ReadFile(names[0])
		if err != nil {
			return nil, err
		}
		licence := licenceOf(string(text))
		if licence == "" {
			return nil, fmt.Errorf("module %s: its licence isn't known; read it, and add it to licenceOf", f[0])
		}
		list = append(list, Component{
			Type: "library", Name: f[0], Version: f[1], PURL: "pkg:golang/" + f[0] + "@" + f[1], Licences: []Licence{{licence}},
		})
	}
	return list, nil
}

// licenceOf names all licences whose text a file has; empty if none is known.
func licenceOf(text string) string {
	if m := regexp.MustCompile(`SPDX-License-Identifier: (.*?) \*/`).FindStringSubmatch(text); m != nil {
		return m[1]
	}
	text = strings.ToLower(strings.Join(strings.Fields(text), " "))
	bsd := "BSD-2-Clause"
	if strings.Contains(text, "to endorse or promote") {
		bsd = "BSD-3-Clause"
	}
	var found []string
	for _, l := range [][2]string{
		{"redistribution and use in source and binary forms", bsd},
		{"permission is hereby granted, free of charge", "MIT"},
		{"permission to use, copy, modify, and distribute this software for any", "ISC"},
		{"apache license", "Apache-2.0"},
	} {
		if strings.Contains(text, l[0]) {
			found = append(found, l[1])
		}
	}
	return strings.Join(found, " AND ")
}
