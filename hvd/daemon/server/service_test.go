package server

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
)

// TestServices has another program of the host answer: the path, the body and the answer pass unchanged, while they come,
// and the token doesn't.
func TestServices(t *testing.T) {
	f := &fake{services: t.TempDir()}
	addr, _ := serve(t, f, token)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	defer client.CloseIdleConnections()
	ask := func(method, path, token string, body io.Reader) *http.Response {
		t.Helper()
		r, err := http.NewRequestWithContext(deadline(t), method, "https://"+addr+path, body)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+token)
		a, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { a.Body.Close() })
		return a
	}
	if a := ask("GET", "/v1/clock", token, nil); a.StatusCode != http.StatusServiceUnavailable ||
		!strings.Contains(api.ReadError(a).Line, "program clock of this host doesn't answer") {
		t.Errorf("without the program: status %d", a.StatusCode)
	}

	l, err := service.Listen(f.services, "update")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("the token is passed on")
		}
		if err := http.NewResponseController(w).EnableFullDuplex(); err != nil {
			t.Error(err)
		}
		w.WriteHeader(http.StatusAccepted)
		io.WriteString(w, r.Method+" "+r.URL.String()+" ")
		http.NewResponseController(w).Flush()
		io.Copy(w, r.Body)
	})}
	go s.Serve(l)
	defer s.Close()

	body, feed := io.Pipe()
	a := ask("PUT", "/v1/update/now?try=1", token, body)
	head := make([]byte, len("PUT /v1/update/now?try=1 "))
	if _, err := io.ReadFull(a.Body, head); err != nil || string(head) != "PUT /v1/update/now?try=1 " || a.StatusCode != http.StatusAccepted {
		t.Fatalf("status %d, %q, %v, before the body has ended", a.StatusCode, head, err)
	}
	large := strings.Repeat("x", 3*maxBody)
	go func() {
		io.WriteString(feed, large)
		feed.Close()
	}()
	if b, err := io.ReadAll(a.Body); err != nil || string(b) != large {
		t.Errorf("%d bytes of %d came back, %v", len(b), len(large), err)
	}

	if a := ask("GET", "/v1/update", "wrong", nil); a.StatusCode != http.StatusUnauthorized {
		t.Errorf("with a wrong token: status %d", a.StatusCode)
	}
	if a := ask("GET", "/v1/elsewhere", token, nil); a.StatusCode != http.StatusNotFound {
		t.Errorf("of no service: status %d", a.StatusCode)
	}
}

// TestServiceLasts has a program answer for longer than a request may take to be read, as logs do that are followed.
func TestServiceLasts(t *testing.T) {
	dir := t.TempDir()
	l, err := service.Listen(dir, "logs")
	if err != nil {
		t.Fatal(err)
	}
	program := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for range 8 {
			select {
			case <-r.Context().Done():
				return
			case <-time.After(readTimeoutOfTest / 2):
			}
			io.WriteString(w, "x")
			http.NewResponseController(w).Flush()
		}
	})}
	go program.Serve(l)
	defer program.Close()
	s := httptest.NewUnstartedServer(Handler(Config{Operations: opstest.Table(&fake{}), Services: dir, Log: func(line string) { t.Log(line) }}))
	s.Config.ReadTimeout = readTimeoutOfTest
	s.Start()
	defer s.Close()
	a, err := http.Get(s.URL + "/v1/logs?follow=1")
	if err != nil {
		t.Fatal(err)
	}
	defer a.Body.Close()
	if b, err := io.ReadAll(a.Body); err != nil || string(b) != "xxxxxxxx" {
		t.Errorf("%q, %v", b, err)
	}
}

// TestServiceUnread has nobody read what is sent to a program, as while that is restarted. The connection must bear more requests.
func TestServiceUnread(t *testing.T) {
	s := httptest.NewServer(Handler(Config{Operations: opstest.Table(&fake{}), Services: t.TempDir(), Log: func(string) {}}))
	defer s.Close()
	conn, err := net.Dial("tcp", s.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(5 * time.Minute))
	in := bufio.NewReader(conn)
	for i := range 3 {
		io.WriteString(conn, "PUT /v1/update/schedule HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\n12345")
		a, err := http.ReadResponse(in, nil)
		if err != nil {
			t.Fatalf("request %d: %v", i, err)
		}
		if b, err := io.ReadAll(a.Body); err != nil || a.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("request %d: status %d, %q, %v", i, a.StatusCode, b, err)
		}
	}
}
