package sidecartest

import (
	"net/http"
	"sync"
	"testing"

	"github.com/sealmq/sealmq/sidecar/rest"
	"github.com/sealmq/sealmq/sidecar/route/routetest"
	"github.com/sealmq/sealmq/sidecar/sqs"
)

var spec = sync.OnceValues(func() (*routetest.Spec, error) { return routetest.Load(rest.OpenAPI()) })

// Spec returns the OpenAPI file of the HTTP API.
func Spec(t testing.TB) *routetest.Spec {
	s, err := spec()
	if err != nil {
		t.Fatalf("the OpenAPI file is invalid: %v", err)
	}
	return s
}

// Checked returns a transport that fails the test if an answer of the HTTP API does not match the OpenAPI file. It
// does not check the SQS API.
func Checked(t testing.TB, base http.RoundTripper) http.RoundTripper {
	return checked{base, Spec(t).Transport(t, base)}
}

type checked struct{ sqs, rest http.RoundTripper }

func (c checked) RoundTrip(r *http.Request) (*http.Response, error) {
	if sqs.Recognizes(r) {
		return c.sqs.RoundTrip(r)
	}
	return c.rest.RoundTrip(r)
}
