// Package esxitest is a mock ESXi host on loopback. Its VM has spaces in its name, and two disks
// whose files are named alike on two datastores. The second is a snapshot of a disk on the first.
//
// No real host was at hand, so its /folder answers as others describe ESXi's:
//   - A range that covers a whole file gets 200 and no Content-Range, and a busy host may answer
//     429: Xen Orchestra, @xen-orchestra/vmware-explorer/esxi.mjs.
//   - Files are application/octet-stream, a range behind the end gets 416, and too many requests get
//     503: Proxmox, pve-esxi-import-tools, src/esxi.rs. The client then stays blocked for about 30 s:
//     Proxmox's wiki, "Migrate to Proxmox VE".
//   - A file that a running VM or a backup has locked gets 500: Broadcom's KB 407282, and Xen
//     Orchestra's issue 8339.
//   - A disk on vSAN has a descriptor that names an object, and no flat file: OpenNebula's issue 7788.
package esxitest

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/xml"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// Descriptor is that of the first disk, as a key of Files.
const Descriptor = "[store 1] My VM/My VM.vmdk"

// Server is the host. Once it has requests, only Change and OnRequest may touch what follows Disks.
type Server struct {
	Source api.ESXiSource
	Disks  [][]byte // as the guest sees them

	Files                   map[string][]byte
	Power, Version, Session string
	Locked                  string // a key of Files
	// Limit is how many requests may run at a time; 0: any number. More get the status Busy.
	Limit, Busy int
	// OnRequest comes first, and reports whether it has answered.
	OnRequest func(http.ResponseWriter, *http.Request) bool

	mu           sync.Mutex
	running      int
	blockedUntil time.Time
}

// Start starts a server that ends with the test.
func Start(t testing.TB) *Server { return StartOn(t, httptest.NewUnstartedServer(nil).Listener) }

// StartOn is Start with a listener of the test's own, such as that of a modelled line.
func StartOn(t testing.TB, l net.Listener) *Server {
	root, base, grain := make([]byte, 20<<20), make([]byte, 1<<20), bytes.Repeat([]byte{0xeb}, 512)
	rand.Read(root[1<<16:])
	rand.Read(base[1<<16:])
	delta := make([]byte, 37*512) // vmfsSparse: header, directory and one table
	for at, n := range map[int]uint32{0: 0x44574f43, 4: 1, 8: 3, 12: 2048, 16: 1, 20: 4, 24: 1, 28: 38, 4 * 512: 5, 5 * 512: 37} {
		binary.LittleEndian.PutUint32(delta[at:], n)
	}
	const head = "# Disk DescriptorFile\nCID=00000001\n"
	s := &Server{Power: "poweredOff", Version: "1", Busy: http.StatusServiceUnavailable, Disks: [][]byte{root, slices.Concat(grain, base[512:])}}
	s.Files = map[string][]byte{
		"[store 1] My VM/My VM.vmx": []byte("config.version = 8\ndisplayName = My VM\nmemSize = 64\n" +
			"scsi0:0.present = TRUE\nscsi0:0.fileName = My VM.vmdk\n" +
			"scsi0:1.present = TRUE\nscsi0:1.fileName = /vmfs/volumes/uuid-2/My VM/My VM.vmdk\n"),
		Descriptor:                        []byte(head + `RW 40960 VMFS "My VM-flat.vmdk"`),
		"[store 1] My VM/My VM-flat.vmdk": root,
		"[store 2] My VM/My VM.vmdk": []byte(head + "parentCID=00000001\nparentFileNameHint=/vmfs/volumes/uuid-1/base/My VM.vmdk\n" +
			`RW 2048 VMFSSPARSE "My VM-delta.vmdk"`),
		"[store 2] My VM/My VM-delta.vmdk": append(delta, grain...),
		"[store 1] base/My VM.vmdk":        []byte(head + `RW 2048 VMFS "My VM-flat.vmdk"`),
		"[store 1] base/My VM-flat.vmdk":   base,
	}
	web := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(s.serve)}}
	web.Config.ErrorLog = log.New(io.Discard, "", 0) // refused handshakes are expected
	web.StartTLS()
	t.Cleanup(web.Close)
	s.Source = api.ESXiSource{
		URL:  web.URL + "/folder/My%20VM/My%20VM.vmx?dcPath=ha%252ddatacenter&dsName=store%25201",
		User: "root", Password: "open<&>sesame", Fingerprint: fmt.Sprintf("%x", sha256.Sum256(web.Certificate().Raw)),
	}
	return s
}

// Change calls f between two requests.
func (s *Server) Change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// serve sends an answer without the lock, so that requests overlap as they do on a real host.
func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	answer, admitted := httptest.NewRecorder(), false
	body, _ := io.ReadAll(r.Body) // a part of one is an invalid request
	r.Body = io.NopCloser(bytes.NewReader(body))
	s.Change(func() {
		if s.OnRequest != nil && s.OnRequest(answer, r) {
			return
		}
		if admitted = s.admit(); admitted {
			s.answer(answer, r)
		} else {
			answer.WriteHeader(s.Busy)
		}
	})
	if admitted {
		defer s.Change(func() { s.running-- })
	}
	maps.Copy(w.Header(), answer.Header())
	w.WriteHeader(answer.Code)
	_, _ = answer.Body.WriteTo(w) // the client may have left
}

func (s *Server) answer(w http.ResponseWriter, r *http.Request) {
	cookie, err := r.Cookie("vmware_soap_session")
	known := err == nil && cookie.Value == s.Session
	name := "[" + r.URL.Query().Get("dsName") + "] " + strings.TrimPrefix(r.URL.Path, "/folder/")
	file, ok := s.Files[name]
	switch {
	case r.URL.Path == "/sdk":
		answer, fault := s.call(w, r, known)
		if answer = "<Response><returnval>" + answer + "</returnval></Response>"; fault != "" {
			w.WriteHeader(http.StatusInternalServerError)
			answer = fmt.Sprintf("<Fault><detail><%sFault type=%[1]q/></detail></Fault>", fault)
		}
		fmt.Fprintf(w, "<Envelope><Body>%s</Body></Envelope>", answer)
	case !known:
		w.WriteHeader(http.StatusUnauthorized)
	case !ok:
		http.NotFound(w, r)
	case s.locked(name):
		w.WriteHeader(http.StatusInternalServerError)
	default:
		ServeFile(w, r, bytes.NewReader(file), int64(len(file)))
	}
}

func (s *Server) call(w http.ResponseWriter, r *http.Request, known bool) (answer, fault string) {
	var q struct {
		Service  string `xml:"Body>RetrieveServiceContent>_this"`
		Logout   string `xml:"Body>Logout>_this"`
		User     string `xml:"Body>Login>userName"`
		Password string `xml:"Body>Login>password"`
		Path     string `xml:"Body>FindByDatastorePath>path"`
		Object   string `xml:"Body>RetrieveProperties>specSet>objectSet>obj"`
	}
	property := func(name, value string) string {
		return "<propSet><name>" + name + "</name><val>" + value + "</val></propSet>"
	}
	switch err := xml.NewDecoder(r.Body).Decode(&q); {
	case err != nil:
		fault = "InvalidRequest"
	case q.Service != "":
		answer = "<about><apiType>HostAgent</apiType></about><sessionManager>ha-sessionmgr</sessionManager>"
	case q.User == s.Source.User && q.Password == s.Source.Password:
		s.Session = rand.Text()
		http.SetCookie(w, &http.Cookie{Name: "vmware_soap_session", Value: s.Session, Path: "/"})
	case q.User != "":
		fault = "InvalidLogin"
	case !known:
		fault = "NotAuthenticated"
	case q.Logout != "":
		s.Session = ""
	case s.Files[q.Path] != nil:
		answer = "vm"
	case q.Object == "vm":
		answer = property("runtime.powerState", s.Power) + property("config.changeVersion", s.Version)
	case q.Object == "ha-datacenter":
		answer = property("datastore", fmt.Sprintf("<%s>1</%[1]s><%[1]s>2</%[1]s>", "ManagedObjectReference"))
	case q.Object != "":
		answer = property("summary.name", "store "+q.Object) + property("summary.url", "/vmfs/volumes/uuid-"+q.Object)
	}
	return answer, fault
}
