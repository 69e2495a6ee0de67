package server

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/esxitest"
	"github.com/duet-ft/duet/hvd/daemon/internal/esxi"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
	"github.com/duet-ft/duet/image/tier"
)

// esxiSays expects an error with some text and without the password, or none if that is "".
func esxiSays(t *testing.T, err error, text string) {
	t.Helper()
	if got := fmt.Sprint(err); (err == nil) != (text == "") || !strings.Contains(got, text) || strings.Contains(got, "sesame") {
		t.Fatalf("got %v, want %q", err, text)
	}
}

func TestESXiGetsNothingUnconfirmed(t *testing.T) {
	s := esxitest.Start(t)
	s.OnRequest = func(_ http.ResponseWriter, r *http.Request) bool { t.Error("it got", r.URL); return true }
	for text, change := range map[string]func(*api.ESXiSource){
		"confirm the fingerprint": func(f *api.ESXiSource) { f.Fingerprint = "" },
		"isn't the confirmed one": func(f *api.ESXiSource) { f.Fingerprint = strings.Repeat("ab", 32) },
		"64 hex digits":           func(f *api.ESXiSource) { f.Fingerprint = f.Fingerprint[:40] },
		"expected the URL":        func(f *api.ESXiSource) { f.URL = strings.Replace(f.URL, "https", "http", 1) },
		"not in the URL":          func(f *api.ESXiSource) { f.URL = strings.Replace(f.URL, "//", "//root:sesame@", 1) },
	} {
		from := s.Source
		change(&from)
		_, err := openESXi(t.Context(), from)
		esxiSays(t, err, text)
	}
}

func TestESXiRefusals(t *testing.T) {
	for text, change := range map[string]func(*esxitest.Server){
		"is running":        func(s *esxitest.Server) { s.Power = "poweredOn" },
		"suspended":         func(s *esxitest.Server) { s.Power = "suspended" },
		"refuses the login": func(s *esxitest.Server) { s.Source.Password = "other" },
		"is registered":     func(s *esxitest.Server) { clear(s.Files) },
		"its parent":        func(s *esxitest.Server) { delete(s.Files, "[store 1] base/My VM.vmdk") },
		"HTTP status 307": func(s *esxitest.Server) {
			s.OnRequest = func(w http.ResponseWriter, r *http.Request) bool {
				http.Redirect(w, r, "http://"+r.Host, http.StatusTemporaryRedirect)
				return true
			}
		},
	} {
		s := esxitest.Start(t)
		from := s.Source
		s.Change(func() { change(s) })
		_, err := openESXi(t.Context(), from)
		esxiSays(t, err, text)
		s.Change(func() {
			if s.Session != "" {
				t.Errorf("%s: the session is left open", text)
			}
		})
	}
}

func TestESXiLargeDisk(t *testing.T) {
	const size = 500 << 30
	s, requests := esxitest.Start(t), 0
	tail := s.Disks[0]
	start := size - int64(len(tail))
	flat, err := pieces.New(size, func(at int64) (pieces.Piece, error) {
		if at < start {
			return pieces.Piece{End: start}, nil
		}
		return pieces.Piece{Start: start, End: size, In: bytes.NewReader(tail)}, nil
	})
	esxiSays(t, err, "")
	s.Files[esxitest.Descriptor] = fmt.Appendf(nil, "# Disk DescriptorFile\nRW %d VMFS \"large\"", size/512)
	s.OnRequest = func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/large") {
			return false
		}
		requests++
		esxitest.ServeFile(w, r, flat, size)
		return true
	}
	files, err := openESXi(t.Context(), s.Source)
	esxiSays(t, err, "")
	defer files.close()
	_, image, err := files.Next()
	esxiSays(t, err, "")
	got, err := io.ReadAll(io.NewSectionReader(image.Disk(), start, size))
	s.Change(func() {
		if !bytes.Equal(got, tail) || requests > 25 {
			t.Errorf("%d bytes by %d requests: %v", len(got), requests, err)
		}
	})
}

func TestESXiPatience(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for outage, text := range map[time.Duration]string{59 * time.Minute: "", 61 * time.Minute: "down"} {
			begun := time.Now()
			esxiSays(t, persist(t.Context(), esxiJobPatience, func() error {
				if time.Since(begun) < outage {
					return esxi.Transient{Cause: errors.New("down")}
				}
				return nil
			}), text)
		}
	})
}

// TestVcsim reads a VM from VMware's own simulator. vcsim.mod keeps govmomi out of go.mod.
func TestVcsim(t *testing.T) {
	tier.In(t, "native")
	mock := esxitest.Start(t) // only for its files: those of vcsim are empty
	cmd := exec.Command("go", "run", "-modfile=vcsim.mod", ".", mock.Source.Password)
	cmd.Dir, cmd.Stderr = "testdata/vcsim", os.Stderr
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	esxiSays(t, cmd.Start(), "")
	defer cmd.Wait()
	defer in.Close()
	line, err := bufio.NewReader(out).ReadString('\n')
	esxiSays(t, err, "")
	address, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
	for name, b := range map[string][]byte{
		"ha-host_VM0/ha-host_VM0.vmx": []byte("config.version = 8\nscsi0:0.present = TRUE\nscsi0:0.fileName = /vmfs/volumes/" + filepath.Base(dir) + "/My VM.vmdk"),
		"My VM.vmdk":                  mock.Files[esxitest.Descriptor], "My VM-flat.vmdk": mock.Disks[0],
	} {
		esxiSays(t, os.WriteFile(filepath.Join(dir, name), b, 0o600), "")
	}
	from := api.ESXiSource{URL: address + "/folder/ha-host_VM1/ha-host_VM1.vmx?dsName=LocalDS_0", User: "root", Password: "wrong"}
	_, err = openESXi(t.Context(), from)
	esxiSays(t, err, "confirm the fingerprint")
	from.Fingerprint = err.(*api.Error).HostKey
	_, err = openESXi(t.Context(), from)
	esxiSays(t, err, "refuses the login (InvalidLogin)")
	from.Password = mock.Source.Password
	_, err = openESXi(t.Context(), from)
	esxiSays(t, err, "is running")
	from.URL = strings.ReplaceAll(from.URL, "VM1", "VM0")
	files, err := openESXi(t.Context(), from)
	esxiSays(t, err, "")
	defer files.close()
	_, image, err := files.Next()
	esxiSays(t, err, "")
	files.vm.Close() // the check has to log in again
	got, err := io.ReadAll(checkedImage{image.Reader(), files.unchanged})
	if err != nil || !bytes.Equal(got, mock.Disks[0]) {
		t.Errorf("%d bytes: %v", len(got), err)
	}
}
