package route

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strconv"
	"sync"
)

const jsonMediaType = "application/json"

// An Answer describes one successful response of a route.
type Answer struct {
	Status int
	Doc    string
	// Type describes a JSON document. If it is nil, the response consists of bytes of the type MediaType.
	Type      *Type
	MediaType string
}

// WriteJSON answers a request with a document. An error means that the client has not got all of it.
func WriteJSON(w http.ResponseWriter, status int, document any) error {
	return writeJSON(w, status, jsonMediaType, document)
}

var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// maxPooledBytes keeps one big answer from occupying memory for long.
const maxPooledBytes = 256 << 10

func writeJSON(w http.ResponseWriter, status int, mediaType string, document any) error {
	b := buffers.Get().(*bytes.Buffer)
	defer func() {
		if b.Reset(); b.Cap() <= maxPooledBytes {
			buffers.Put(b)
		}
	}()
	e := json.NewEncoder(b)
	e.SetEscapeHTML(false)
	if err := e.Encode(document); err != nil {
		panic("route: a document has no JSON form: " + err.Error())
	}
	WriteHeader(w, status, mediaType, int64(b.Len()))
	_, err := w.Write(b.Bytes())
	return err
}

// WriteHeader begins an answer of a known length. It forbids caches to store the answer, and browsers to guess its
// type.
func WriteHeader(w http.ResponseWriter, status int, mediaType string, length int64) {
	values := []string{mediaType, strconv.FormatInt(length, 10), "no-store", "nosniff"}
	h := w.Header()
	h["Content-Type"], h["Content-Length"] = values[0:1:1], values[1:2:2]
	h["Cache-Control"], h["X-Content-Type-Options"] = values[2:3:3], values[3:4:4]
	w.WriteHeader(status)
}

// marshal is like json.MarshalIndent, but leaves <, > and & readable.
func marshal(document any, indent string) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", indent)
	err := e.Encode(document)
	return b.Bytes(), err
}
