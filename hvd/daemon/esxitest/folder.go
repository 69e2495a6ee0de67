package esxitest

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// blockTime is how long a client that has exceeded Server.Limit is refused.
const blockTime = 30 * time.Second

// admit counts a request as running, unless it is one too many.
func (s *Server) admit() bool {
	if s.Limit > 0 && s.running >= s.Limit {
		s.blockedUntil = time.Now().Add(blockTime)
	}
	if time.Now().Before(s.blockedUntil) {
		return false
	}
	s.running++
	return true
}

// locked reports whether somebody has a file open. A running VM leaves its descriptors readable.
func (s *Server) locked(name string) bool {
	extent := strings.HasSuffix(name, "-flat.vmdk") || strings.HasSuffix(name, "-delta.vmdk") || strings.HasSuffix(name, "-sesparse.vmdk")
	return name == s.Locked || extent && s.Power == "poweredOn"
}

// ServeFile answers a request for a file of size bytes as ESXi does.
func ServeFile(w http.ResponseWriter, r *http.Request, file io.ReaderAt, size int64) {
	from, to, status := int64(0), size-1, http.StatusOK
	n, _ := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &from, &to)
	if n > 0 && (from >= size || to < from) {
		w.WriteHeader(http.StatusRequestedRangeNotSatisfiable)
		return
	}
	if to = min(to, size-1); from > 0 || to < size-1 {
		status = http.StatusPartialContent
		w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", from, to, size))
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.FormatInt(to+1-from, 10))
	w.WriteHeader(status)
	_, _ = io.Copy(w, io.NewSectionReader(file, from, to+1-from)) // the client may have left
}

// MoveToVSAN makes the first disk an object on vSAN: its descriptor stays, and it has no flat file.
func (s *Server) MoveToVSAN() {
	delete(s.Files, "[store 1] My VM/My VM-flat.vmdk")
	s.Files[Descriptor] = []byte(strings.Replace(string(s.Files[Descriptor]), "My VM-flat.vmdk", "vsan://52aa00bb11cc22dd-33ee44ff55006611/0a1b2c3d-4e5f-6071-8293-a4b5c6d7e8f9", 1))
}
