// Package page is the web UI: the files that a browser gets. All that they show comes from the API.
//
// # Place
//
// hvd/daemon/server serves it beside the API, to anybody: there is no secret in it. It imports hvd/api. The files are
// plain HTML, CSS and JavaScript modules, and work as they lie in files/: there is no build step, and nothing comes from
// elsewhere, so the page works where there is no Internet.
//
// # Files
//
//	index.html   the login, the navigation, and the frames of all views
//	style.css    colours, controls and dialogs, light and dark; views.css lays out the views
//	main.js      asks for the status each second and hands it to the current view
//	api.js       calls operations by ID; operations.js has their routes, and is generated
//	route.js     the views' addresses
//	polled.js    fetches what else the current view shows
//	parts.js     signs, lists and tables that all views use
//	setup.js     the first start; its steps are in setupsteps.js and target.js
//	host*.js     settings: hostfields.js lists them, hoststore.js reads and saves them
//	jobs.js      starts long work, and shows its progress above the views
//	...          a module for each view and dialog; each opens with a comment
//	sbom.json    what is in the image; image/sbom writes it
//	novnc/       the viewer of a VM's screen, which a browser loads when a screen is opened
//	uplot/       draws the graphs
//
// # noVNC
//
// files/novnc is a part of npm's @novnc/novnc 1.7.0, unchanged, under the licences that lie there (MPL 2.0; MIT for pako). It isn't
// checked with our scripts. To renew it, empty that directory, and put the new sum into TestNoVNCIsUnchanged:
//
//	npm pack @novnc/novnc@VERSION
//	tar xzf novnc-novnc-VERSION.tgz -C files/novnc --strip-components=1 --exclude=README.md \
//		package/{core,vendor,AUTHORS,LICENSE.txt,docs/LICENSE.MPL-2.0,docs/LICENSE.BSD-3-Clause}
//	mv files/novnc/vendor files/novnc/third_party
//
// # uPlot
//
// files/uplot has three unchanged files of npm's uplot (MIT), in the version that package.json
// names. To renew them:
//
//	npm install --save-dev --save-exact uplot@VERSION
//	cp node_modules/uplot/{LICENSE,dist/uPlot.esm.js,dist/uPlot.min.css} files/uplot
//
// # How the scripts are checked
//
// By ESLint and TypeScript, which a test runs in the versions of package-lock.json ("npm ci && npm test" does the same by hand). Types
// stand in JSDoc, the API's in operations.d.ts. A script that begins with @ts-nocheck is older than that: it gets types when it is
// reworked. Only what is in files/ reaches the host.
//
// # What a browser is told
//
// Content-Security-Policy: scripts, styles and requests of this host's only, none inline, no frame around the page, and no
// text becomes HTML (Trusted Types). A file is asked for each time, and sent only if it has changed: after an update of the
// host the page is the new one.
package page

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

//go:embed files
var embedded embed.FS

const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; " +
	"form-action 'none'; base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// file is one that a browser may ask for.
type file struct {
	content []byte
	kind    string // of MIME
	tag     string // of HTTP, by content
}

// Handler serves the files, the page itself as "/".
func Handler() http.Handler {
	files, err := load(embedded)
	if err != nil {
		panic(err) // they are part of the program
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := r.URL.Path
		if name == "/" {
			name = "/index.html"
		}
		f, ok := files[name]
		switch {
		case !ok:
			api.WriteError(w, api.Errorf(http.StatusNotFound, "there is no %.100s here: the web UI is at /, and the API below /v1", r.URL.Path))
			return
		case r.Method != http.MethodGet && r.Method != http.MethodHead:
			api.WriteError(w, api.Errorf(http.StatusMethodNotAllowed, "%.100s can only be read", r.URL.Path))
			return
		}
		h := w.Header()
		h.Set("Content-Type", f.kind)
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cache-Control", "no-cache")
		h.Set("ETag", f.tag)
		http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(f.content))
	})
}

// load reads all files, by their paths in URLs.
func load(from fs.FS) (map[string]file, error) {
	files := map[string]file{}
	return files, fs.WalkDir(from, "files", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := fs.ReadFile(from, name)
		if err != nil {
			return err
		}
		kind := mime.TypeByExtension(path.Ext(name))
		if strings.HasPrefix(name, "files/novnc/") && path.Ext(name) != ".js" || path.Base(name) == "LICENSE" {
			kind = "text/plain; charset=utf-8" // licences
		}
		if kind == "" {
			return fmt.Errorf("%s: what kind of file is that?", name)
		}
		// A Go module's zip leaves out directories named vendor, so noVNC's is stored by another name.
		url := strings.Replace(name[len("files"):], "/novnc/third_party/", "/novnc/vendor/", 1)
		files[url] = file{b, kind, fmt.Sprintf("%q", fmt.Sprintf("%x", sha256.Sum256(b)))}
		return nil
	})
}
