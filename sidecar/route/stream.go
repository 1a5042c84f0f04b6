package route

import (
	"net/http"
	"time"
)

// A Stream is an answer that lasts for as long as its client stays. Each write goes to the client at once, and may wait
// for it without a limit.
type Stream struct {
	w       http.ResponseWriter
	control *http.ResponseController
}

// BeginStream begins an answer of an unknown length. It writes past the wrappers of w, which would set deadlines.
func BeginStream(w http.ResponseWriter, mediaType string) *Stream {
	setHeaders(w, mediaType)
	w.WriteHeader(http.StatusOK)
	for {
		wrapper, ok := w.(interface{ Unwrap() http.ResponseWriter })
		if !ok {
			break
		}
		w = wrapper.Unwrap()
	}
	s := &Stream{w, http.NewResponseController(w)}
	s.EndBy(time.Time{})
	return s
}

func (s *Stream) Write(p []byte) (int, error) {
	n, err := s.w.Write(p)
	if err != nil {
		return n, err
	}
	return n, s.control.Flush()
}

// EndBy makes writes fail from a time on, even one that is under way.
func (s *Stream) EndBy(t time.Time) {
	_ = s.control.SetWriteDeadline(t) // A writer without a connection has no deadlines.
}
