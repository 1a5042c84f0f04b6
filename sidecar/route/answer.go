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
	// Type describes a JSON document, or each line of a response that has a MediaType too. If it is nil, the response
	// consists of any bytes.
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

// WriteHeader begins an answer of a known length.
func WriteHeader(w http.ResponseWriter, status int, mediaType string, length int64) {
	setHeaders(w, mediaType)
	w.Header()["Content-Length"] = []string{strconv.FormatInt(length, 10)}
	w.WriteHeader(status)
}

// setHeaders sets the type of an answer. It forbids caches to store the answer, and browsers to guess its type.
func setHeaders(w http.ResponseWriter, mediaType string) {
	values := []string{mediaType, "no-store", "nosniff"}
	h := w.Header()
	h["Content-Type"], h["Cache-Control"], h["X-Content-Type-Options"] = values[0:1:1], values[1:2:2], values[2:3:3]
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
