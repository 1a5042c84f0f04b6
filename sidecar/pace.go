package sidecar

import (
	"cmp"
	"io"
	"net/http"
	"time"
)

// A client has progressWithin for the headers of a request, and then for each progressBytes of a body in either
// direction. A deadline for the whole request would not do, because bodies have any size and long polls wait.
const (
	progressBytes  = 64 << 10
	progressWithin = 10 * time.Second
)

// progressOnSocket replaces progressWithin on a Unix socket, whose client may stop for its own work or a debugger.
const progressOnSocket = 24 * time.Hour

func (s *Sidecar) progress() time.Duration {
	if s.Socket != "" {
		return progressOnSocket
	}
	return cmp.Or(s.progressWithin, progressWithin)
}

// pacedWriter sets the deadlines of an answer, and notes its status.
type pacedWriter struct {
	http.ResponseWriter
	control *http.ResponseController
	within  time.Duration
	status  int
	body    pacedReader
}

// pace sets deadlines on the body of a request, and returns the writer for its answer.
func pace(w http.ResponseWriter, r *http.Request, within time.Duration) *pacedWriter {
	p := &pacedWriter{ResponseWriter: w, control: http.NewResponseController(w), within: within}
	if r.Body != nil && r.Body != http.NoBody {
		p.body = pacedReader{ReadCloser: r.Body, of: p}
		r.Body = &p.body
	}
	return p
}

// beforeAnswer closes the connection of a request whose body was not read. Otherwise net/http would wait for the rest
// of the body before it sends the answer.
func (p *pacedWriter) beforeAnswer() {
	if p.body.ReadCloser == nil || p.body.complete {
		return
	}
	p.Header().Set("Connection", "close")
	_ = p.control.SetReadDeadline(time.Now().Add(min(p.within, time.Second)))
}

func (p *pacedWriter) WriteHeader(status int) {
	if p.status == 0 {
		p.status = status
		p.beforeAnswer()
		p.extend()
	}
	p.ResponseWriter.WriteHeader(status)
}

// extend allows the time for the next part of the answer. A writer without a connection has no deadlines.
func (p *pacedWriter) extend() { _ = p.control.SetWriteDeadline(time.Now().Add(p.within)) }

func (p *pacedWriter) Write(b []byte) (written int, err error) {
	if p.status == 0 {
		p.WriteHeader(http.StatusOK)
	}
	for written < len(b) && err == nil {
		p.extend()
		var n int
		n, err = p.ResponseWriter.Write(b[written:min(written+progressBytes, len(b))])
		written += n
	}
	return written, err
}

// Unwrap lets [http.ResponseController] flush the answer.
func (p *pacedWriter) Unwrap() http.ResponseWriter { return p.ResponseWriter }

// finish hands the request back to net/http.
func (p *pacedWriter) finish(r *http.Request) {
	if p.status == 0 {
		p.beforeAnswer()
		p.extend()
	} else if p.body.ReadCloser != nil && !p.body.complete && p.control.Flush() == nil {
		// Many clients read the answer only after they have sent the whole body. If the connection were closed now,
		// they would report a broken pipe instead. The deadline from beforeAnswer ends this.
		_, _ = io.Copy(io.Discard, p.body.ReadCloser)
	}
	if p.body.ReadCloser != nil {
		r.Body = p.body.ReadCloser
	}
}

// pacedReader sets the deadlines of a request's body. It counts only the time in Read, so the sidecar's own waits for
// memory or for the cluster are not held against the client.
type pacedReader struct {
	io.ReadCloser
	of       *pacedWriter
	bytes    int           // read since the last progress
	spent    time.Duration // on those bytes
	complete bool
}

func (r *pacedReader) Read(b []byte) (int, error) {
	if r.complete { // net/http is now watching the connection, and would take a deadline for a caller that has gone
		return 0, io.EOF
	}
	began := time.Now()
	_ = r.of.control.SetReadDeadline(began.Add(r.of.within - r.spent))
	n, err := r.ReadCloser.Read(b)
	if r.bytes, r.spent = r.bytes+n, r.spent+time.Since(began); r.bytes >= progressBytes {
		r.bytes, r.spent = 0, 0
	}
	r.complete = err == io.EOF
	return n, err
}
