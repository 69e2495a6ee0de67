package sbom

import (
	"fmt"
	"net/url"
	"strings"
)

// identifiers are what scanners look up in their databases. In purl and cpe, {} is the version.
type identifiers struct {
	purl, cpe string
	// library is the name of a second entry, of the type "library". Grype skips the types
	// "operating-system" and "platform", and both Grype and Trivy find Go only under the name "stdlib".
	library string
}

var (
	linux  = identifiers{"pkg:generic/linux-kernel@{}", "cpe:2.3:o:linux:linux_kernel:{}:*:*:*:*:*:*:*", "linux-kernel"}
	golang = identifiers{"pkg:golang/stdlib@{}", "cpe:2.3:a:golang:go:{}:-:*:*:*:*:*:*", "stdlib"}

	duet        = identifiers{purl: "pkg:golang/github.com/duet-ft/duet@v{}"}
	authorities = identifiers{purl: "pkg:golang/golang.org/x/crypto/x509roots/fallback@{}"}
)

// debian identifies a source package, under which Debian files its advisories. It has no CPE, which
// would match the faults that Debian has fixed in that version, too.
func debian(source string, release int) identifiers {
	return identifiers{purl: fmt.Sprintf("pkg:deb/debian/%s@{}?arch=source&distro=debian-%d&upstream=%[1]s", source, release)}
}

func npm(name string) identifiers { return identifiers{purl: "pkg:npm/" + name + "@{}"} }

// identify returns the entries for a component.
func (id identifiers) identify(c Component) []Component {
	c.PURL = strings.ReplaceAll(id.purl, "{}", url.QueryEscape(c.Version))
	c.CPE = strings.ReplaceAll(id.cpe, "{}", c.Version)
	if id.library == "" {
		return []Component{c}
	}
	library := c
	library.Type, library.Name = "library", id.library
	return []Component{c, library}
}
