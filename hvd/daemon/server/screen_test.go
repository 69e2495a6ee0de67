package server

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
)

func TestScreenStream(t *testing.T) {
	here, guest := pipe(t)
	f := &fake{guest: func() (net.Conn, error) { return here, nil }}
	addr, _ := serve(t, f, token)
	if _, err := api.Dial(api.Config{Address: addr, Token: "another"}).OpenScreen(deadline(t), "db"); err == nil {
		t.Fatal("a screen without the token")
	}
	conn, err := api.Dial(api.Config{Address: addr, Token: token}).OpenScreen(deadline(t), "db")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	io.WriteString(guest, "RFB")
	guest.Close()
	if b, err := io.ReadAll(conn); err != nil || string(b) != "RFB" || len(f.asked) != 1 || f.asked[0] != "screen db" {
		t.Errorf("got %q, %v; the backend was asked for %q", b, err, f.asked)
	}
}

// TestScreenSaysWhyNot asks for no stream, as the page does when its WebSocket was refused.
func TestScreenSaysWhyNot(t *testing.T) {
	ask := func(guest net.Conn, err error) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		f := &fake{guest: func() (net.Conn, error) { return guest, err }}
		Handler(Config{Operations: opstest.Table(f)}).ServeHTTP(w, httptest.NewRequest("GET", "/v1/vms/db/screen", nil))
		return w
	}
	if w := ask(nil, api.Refusef(http.StatusConflict, api.ReasonNoScreen, "none")); w.Code != http.StatusConflict || !strings.Contains(w.Body.String(), "no-screen") {
		t.Errorf("without a screen: %d %s", w.Code, w.Body)
	}
	here, guest := pipe(t)
	if w := ask(here, nil); w.Code != http.StatusUpgradeRequired {
		t.Errorf("with one: %d %s", w.Code, w.Body)
	}
	if _, err := io.ReadAll(guest); err != nil {
		t.Errorf("the screen keeps a viewer: %v", err)
	}
}

// TestLastWords: a guest has written and hung up before its stream is joined to a client. The client gets those bytes all the same. The two
// ways of a stream begin in any order, so it takes many rounds.
func TestLastWords(t *testing.T) {
	for round := range 100 {
		here, guest := pipe(t)
		there, client := pipe(t)
		_, err := io.WriteString(guest, "RFB")
		if err := errors.Join(err, guest.Close()); err != nil {
			t.Fatal(err)
		}
		var joined sync.WaitGroup
		joined.Go(func() { splice(there, lateReader{here}, nil) })
		b, err := io.ReadAll(client)
		client.Close()
		joined.Wait()
		if err != nil || string(b) != "RFB" {
			t.Fatalf("round %d: got %q, %v", round, b, err)
		}
	}
}

// lateReader lets other goroutines run before it reads.
type lateReader struct{ net.Conn }

func (r lateReader) Read(p []byte) (int, error) {
	runtime.Gosched()
	return r.Conn.Read(p)
}
