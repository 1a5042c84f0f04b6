package rest

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/sidecar/route"
)

// FuzzMessageHeaders checks that accepted headers can be sealed, have no control characters, and survive encoding.
func FuzzMessageHeaders(f *testing.F) {
	for _, seed := range []string{
		"a=1", "a=1, b=%2C+", "a==", "a", "=", "a=%0A", "a=%", "a=1,a=2", "%61=é,,", "a=\xff",
	} {
		f.Add(seed)
	}
	var got client.Headers
	handler, err := (&route.Table{Routes: []route.Route{{
		Method: "POST", Path: "/", Public: true, InHeader: sendHeaders,
		Handle: func(_ http.ResponseWriter, r *route.Request) error {
			got, _ = messageHeaders(r.Params.Get(headersHeader))
			return nil
		},
	}}}).Handler()
	if err != nil {
		f.Fatal(err)
	}
	parse := func(lines ...string) client.Headers {
		r := httptest.NewRequest("POST", "/", nil)
		r.Header[headersHeader], got = lines, nil
		handler.ServeHTTP(httptest.NewRecorder(), r)
		return got
	}
	encode := func(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }
	f.Fuzz(func(t *testing.T, line string) {
		h := parse(line)
		var lines []string
		for name, value := range h {
			lines = append(lines, encode(name)+"="+encode(value))
			if strings.ContainsFunc(name+value, unicode.IsControl) {
				t.Errorf("accepted %q=%q", name, value)
			}
		}
		if err := envelope.CheckHeaders(h); err != nil || !maps.Equal(parse(lines...), h) {
			t.Errorf("%q became %q, and then %q: %v", line, h, got, err)
		}
	})
}

func FuzzDuration(f *testing.F) {
	for _, seed := range []string{
		"0", "0s", "-0s", "1ms", "1d12h", "400d", "400d1ns", "65535d2562047h", "1d-1h", "20",
	} {
		f.Add(seed)
	}
	parse := duration(0, envelope.MaxLife).Parse
	f.Fuzz(func(t *testing.T, text string) {
		n, err := parse(text)
		if err != nil {
			return
		}
		d := time.Duration(n)
		if again, err := parse(durationText(d)); d < 0 || d > envelope.MaxLife || err != nil || again != n {
			t.Errorf("%q became %v, and then %v: %v", text, d, time.Duration(again), err)
		}
	})
}
