package push

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

// The timeout of a streamed request applies to each part. It does not run while the source is slow.
func TestPostStream(t *testing.T) {
	const parts, partBytes, timeout = 32, 64 << 10, 3 * time.Second
	errSource := errors.New("a piece is corrupt")
	for name, tt := range map[string]struct {
		reads       int           // parts that the webhook reads before it answers
		pause, last time.Duration // of the webhook, before each part and before its answer
		source      func() error  // called before the fifth part
		want        error
	}{
		"slow webhook":      {reads: parts, pause: time.Second / 2},
		"slow source":       {reads: parts, source: func() error { time.Sleep(time.Minute); return nil }},
		"broken source":     {reads: parts, source: func() error { return errSource }, want: errSource},
		"early success":     {reads: 1, want: errUnread},
		"stops reading":     {reads: 1, last: time.Minute, want: errTimeout},
		"hangs at the end":  {reads: parts, last: time.Minute, want: errTimeout},
		"refuses to listen": {want: errUnreachable},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				simnet.New(t, simnet.Options{Buffer: partBytes})
				const address = "127.0.0.1:8000"
				if tt.reads > 0 {
					l, err := network.Listen(address)
					if err != nil {
						t.Fatal(err)
					}
					go http.Serve(l, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
						for range tt.reads {
							time.Sleep(tt.pause)
							io.CopyN(io.Discard, r.Body, partBytes)
						}
						time.Sleep(tt.last)
					}))
				}
				e := newEndpoint(&url.URL{Scheme: "http", Host: address}, &dialer{dial: network.Dial}, 1, timeout)
				a, err := e.postStream(t.Context(), http.Header{}, parts*partBytes,
					func(_ context.Context, w io.Writer) (err error) {
						for i, part := 0, make([]byte, partBytes); i < parts && err == nil; i++ {
							if i == 4 && tt.source != nil {
								err = tt.source()
							}
							if err == nil {
								_, err = w.Write(part)
							}
						}
						return err
					})
				if !errors.Is(err, tt.want) || err == nil && !a.succeeded() {
					t.Errorf("%+v, %v, want %v", a, err, tt.want)
				}
				time.Sleep(2 * time.Minute) // the handler ends
			})
		})
	}
}
