package sigv4

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
)

// scope is the day and the region for which a signing key is valid.
type scope struct{ day, region string }

func (s scope) String() string { return s.day + "/" + s.region + "/" + service + "/" + terminator }

// key derives the signing key of the scope from a secret.
func (s scope) key(secret string) []byte {
	key := []byte("AWS4" + secret)
	for _, part := range []string{s.day, s.region, service, terminator} {
		key = mac(key, []byte(part))
	}
	return key
}

func mac(key, data []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(data)
	return h.Sum(nil)
}

// signature computes the signature of a request. signedHeaders is a sorted list of names, separated by semicolons.
func signature(key []byte, s scope, timestamp, signedHeaders string, r *http.Request, bodyHash [32]byte) []byte {
	b := make([]byte, 0, 512)
	b = append(append(b, r.Method...), '\n')
	b = append(appendPath(b, r.URL.EscapedPath()), '\n')
	b = append(appendQuery(b, r.URL.RawQuery), '\n')
	for name := range strings.SplitSeq(signedHeaders, ";") {
		b = append(appendHeader(b, r, name), '\n')
	}
	b = append(append(append(b, '\n'), signedHeaders...), '\n')
	requestHash := sha256.Sum256(hex.AppendEncode(b, bodyHash[:]))

	b = append(b[:0], algorithm+"\n"+timestamp+"\n"+s.String()+"\n"...)
	return mac(key, hex.AppendEncode(b, requestHash[:]))
}

// appendPath appends the normalized path. The algorithm escapes a path that is already escaped a second time.
func appendPath(b []byte, escaped string) []byte {
	if escaped == "" || escaped == "/" {
		return append(b, '/')
	}
	clean := path.Clean("/" + escaped)
	if clean != "/" && strings.HasSuffix(escaped, "/") {
		clean += "/"
	}
	return append(b, strings.ReplaceAll(escape(clean), "%2F", "/")...)
}

// appendQuery appends the parameters of a query, escaped in the same way and sorted by name and value.
func appendQuery(b []byte, query string) []byte {
	if query == "" {
		return b
	}
	var pairs [][2]string
	for pair := range strings.SplitSeq(query, "&") {
		name, value, _ := strings.Cut(pair, "=")
		pairs = append(pairs, [2]string{escape(unescape(name)), escape(unescape(value))})
	}
	slices.SortFunc(pairs, func(a, b [2]string) int { return slices.Compare(a[:], b[:]) })
	for i, pair := range pairs {
		if i > 0 {
			b = append(b, '&')
		}
		b = append(b, pair[0]+"="+pair[1]...)
	}
	return b
}

// escape percent-encodes everything but the unreserved characters of RFC 3986.
func escape(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }

func unescape(s string) string {
	if plain, err := url.QueryUnescape(s); err == nil {
		return plain
	}
	return s
}

// appendHeader appends "name:values". Values are separated by commas, and each run of spaces becomes one space.
func appendHeader(b []byte, r *http.Request, name string) []byte {
	b = append(append(b, name...), ':')
	for i, value := range headerValues(r, name) {
		if i > 0 {
			b = append(b, ',')
		}
		start := len(b)
		for word := range strings.FieldsFuncSeq(value, func(c rune) bool { return c == ' ' || c == '\t' }) {
			if len(b) > start {
				b = append(b, ' ')
			}
			b = append(b, word...)
		}
	}
	return b
}

// headerValues also finds the headers that net/http moves into fields of the request.
func headerValues(r *http.Request, name string) []string {
	switch name {
	case "host":
		return []string{r.Host}
	case "transfer-encoding":
		return r.TransferEncoding
	}
	return r.Header.Values(name)
}
