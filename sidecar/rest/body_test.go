package rest

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
)

// A body that fails must never arrive in its full length, even if the failure comes after its last byte.
func TestStreamFailure(t *testing.T) {
	broken := errors.New("the seal does not verify")
	for _, c := range []struct{ size, good int }{
		{0, 0}, {10, 10}, {200_000, 0}, {200_000, 100_000}, {1 << 17, 1 << 17},
	} {
		w := httptest.NewRecorder()
		var err error
		func() {
			defer func() {
				if recover() == http.ErrAbortHandler {
					err = http.ErrAbortHandler
				}
			}()
			good := strings.NewReader(strings.Repeat("x", c.good))
			err = stream(w, io.MultiReader(good, iotest.ErrReader(broken)), int64(c.size))
		}()
		explained := err == broken && len(w.Header()) == 0
		cutShort := err == http.ErrAbortHandler && w.Body.Len() < c.size
		if !explained && !cutShort {
			t.Errorf("%+v: %d bytes were written, and the result is %v", c, w.Body.Len(), err)
		}
	}
}
