package push

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"time"
)

const (
	// keepAliveFor is below the keep-alive timeouts of common servers. A request that crosses the server's closing of
	// an idle connection cannot be told from one that has crashed the server, and counts as a failure.
	keepAliveFor = time.Second
	// These limit what is read of an answer, and for how long after its status.
	answerHeaderBytes = 64 << 10
	answerBodyBytes   = 4 << 10
	answerBodyTimeout = time.Second
)

// The ways in which a request can end without an answer.
var (
	errUnreachable = errors.New("no connection could be opened") // the webhook has seen nothing of the request
	errTimeout     = errors.New("the webhook did not answer in time")
	errClosed      = errors.New("the connection ended")
	errUnread      = errors.New("the webhook answered before it had read the body")
)

// An endpoint posts requests to one URL.
type endpoint struct {
	url       *url.URL
	dialer    *dialer
	timeout   time.Duration
	transport *http.Transport // unlike an http.Client, it follows no redirects
}

func newEndpoint(u *url.URL, d *dialer, concurrency int, timeout time.Duration) *endpoint {
	connect := func(ctx context.Context, _, _ string) (net.Conn, error) { return d.connect(ctx, u) }
	return &endpoint{url: u, dialer: d, timeout: timeout, transport: &http.Transport{
		DialContext: connect, DialTLSContext: connect, DisableCompression: true, MaxIdleConnsPerHost: concurrency,
		IdleConnTimeout: keepAliveFor, MaxResponseHeaderBytes: answerHeaderBytes,
	}}
}

// probe opens a connection and closes it again.
func (e *endpoint) probe(ctx context.Context) error {
	conn, err := e.dialer.connect(ctx, e.url)
	if err == nil {
		conn.Close()
	}
	return err
}

// post sends a payload that is in memory.
func (e *endpoint) post(ctx context.Context, header http.Header, payload []byte) (*answer, error) {
	x := e.newExchange(ctx)
	defer x.end()
	return x.do(header, bytes.NewReader(payload), int64(len(payload)))
}

// postStream sends the size bytes that write writes. If write fails for a reason of its own, postStream returns its
// error as a [sourceError].
func (e *endpoint) postStream(
	ctx context.Context, header http.Header, size int64, write func(context.Context, io.Writer) error,
) (*answer, error) {
	x := e.newExchange(ctx)
	defer x.end()
	r, w := io.Pipe()
	written := make(chan error, 1)
	x.watchdog.Stop() // waiting for the source is not the webhook's time
	context.AfterFunc(x.ctx, func() { r.Close() })
	go func() {
		err := write(x.ctx, watchedWriter{w, x})
		if err != nil && (x.ctx.Err() != nil || errors.Is(err, io.ErrClosedPipe)) {
			err = errUnread
		}
		x.watchdog.Reset(e.timeout)
		w.CloseWithError(err)
		written <- err
	}()
	a, err := x.do(header, r, size)
	x.cancel(nil)
	switch unwritten := <-written; {
	case unwritten != nil && unwritten != errUnread:
		return nil, sourceError{unwritten}
	case unwritten != nil && err == nil && a.succeeded():
		return nil, errUnread
	}
	return a, err
}

// A sourceError says why the payload of a request could not be produced.
type sourceError struct{ error }

func (e sourceError) Unwrap() error { return e.error }

// An exchange is one request with its answer.
type exchange struct {
	*endpoint
	ctx      context.Context
	cancel   context.CancelCauseFunc
	watchdog *time.Timer // cancels ctx when the webhook has taken too long
}

func (e *endpoint) newExchange(ctx context.Context) *exchange {
	x := &exchange{endpoint: e}
	x.ctx, x.cancel = context.WithCancelCause(ctx)
	x.watchdog = time.AfterFunc(e.timeout, func() { x.cancel(errTimeout) })
	return x
}

func (x *exchange) end() {
	x.watchdog.Stop()
	x.cancel(nil)
}

func (x *exchange) do(header http.Header, payload io.Reader, size int64) (*answer, error) {
	// The transport asks for a second connection only if it has written nothing to the first.
	var connected, answering atomic.Bool
	ctx := httptrace.WithClientTrace(x.ctx, &httptrace.ClientTrace{
		GetConn:              func(string) { connected.Store(false) },
		GotConn:              func(httptrace.GotConnInfo) { connected.Store(true) },
		GotFirstResponseByte: func() { answering.Store(true) },
	})
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, x.url.String(), payload)
	if err != nil {
		return nil, errUnreachable // the error would repeat the URL
	}
	header.Set("Content-Type", "application/json")
	header.Set("User-Agent", "sealmq")
	request.Header, request.ContentLength = header, size
	response, err := x.transport.RoundTrip(request)
	switch {
	case err == nil:
	case !connected.Load():
		return nil, fmt.Errorf("%w: %v", errUnreachable, err)
	case context.Cause(x.ctx) == errTimeout:
		return nil, errTimeout
	case !answering.Load():
		return nil, fmt.Errorf("%w: %w", errClosed, err)
	default:
		return nil, err
	}
	defer response.Body.Close()
	a := &answer{status: response.StatusCode, retryAfter: response.Header.Get("Retry-After")}
	if a.status >= http.StatusOK { // after 101, the body is a connection that no context ends
		defer time.AfterFunc(answerBodyTimeout, func() { x.cancel(nil) }).Stop()
		a.body, _ = io.ReadAll(io.LimitReader(response.Body, answerBodyBytes)) // only the status counts
	}
	return a, nil
}

// A watchedWriter gives the webhook the whole timeout for each part of a payload.
type watchedWriter struct {
	to io.Writer
	x  *exchange
}

func (w watchedWriter) Write(b []byte) (int, error) {
	w.x.watchdog.Reset(w.x.timeout)
	defer w.x.watchdog.Stop()
	return w.to.Write(b)
}
