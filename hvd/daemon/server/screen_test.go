package server

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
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
		Handler(Config{Backend: f}).ServeHTTP(w, httptest.NewRequest("GET", "/v1/vms/db/screen", nil))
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
