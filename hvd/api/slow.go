package api

import (
	"io"
	"net/http"
	"time"
)

// SlowWriter returns a writer for a response that may take any time in all, and no longer than
// limit for one write. What is written goes out at once.
func SlowWriter(w http.ResponseWriter, limit time.Duration) io.Writer {
	return slowWriter{w, http.NewResponseController(w), limit}
}

type slowWriter struct {
	w       io.Writer
	control *http.ResponseController
	limit   time.Duration
}

func (s slowWriter) Write(p []byte) (int, error) {
	if err := s.control.SetWriteDeadline(time.Now().Add(s.limit)); err != nil {
		return 0, err
	}
	n, err := s.w.Write(p)
	if err == nil {
		err = s.control.Flush()
	}
	return n, err
}
