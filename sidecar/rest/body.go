package rest

import (
	"io"
	"net/http"

	"github.com/sealmq/sealmq/sidecar/route"
)

// bodyMediaType is the type of every downloaded body. The content type that a sender has chosen could make a browser
// run the body as a page.
const bodyMediaType = "application/octet-stream"

func (s *server) body(w http.ResponseWriter, r *route.Request) error {
	body, err := s.backend.Open(r.Context(), r.Params.Get("handle").Text())
	if err != nil {
		return err
	}
	defer body.Close()
	return stream(w, body, body.Size)
}

// stream answers with a body of a known size. It returns an error if the body fails at its start. After that, it can
// report an error only by cutting the answer short. A body is known to be intact only at its end, so stream holds back
// the last part until it has seen io.EOF.
func stream(w http.ResponseWriter, body io.Reader, size int64) error {
	part := make([]byte, min(size, 64<<10))
	for left := size; ; {
		part = part[:min(left, int64(len(part)))]
		_, err := io.ReadFull(body, part)
		first := left == size
		if left -= int64(len(part)); err == nil && left == 0 {
			_, err = io.Copy(io.Discard, body)
		}
		switch {
		case err != nil && first:
			return err
		case err != nil:
			panic(http.ErrAbortHandler)
		case first:
			route.WriteHeader(w, http.StatusOK, bodyMediaType, size)
		}
		if _, err = w.Write(part); err != nil || left == 0 {
			return nil
		}
	}
}
