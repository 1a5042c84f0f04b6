package rest

import (
	"net/http"

	"github.com/sealmq/sealmq/sidecar/route"
)

// A tally counts the failed items of a request, and chooses its status. The status is 200 only if no item has failed,
// so that a client that ignores the list cannot overlook a failure.
type tally struct {
	failed int
	first  *route.Problem
	mixed  bool // the failures differ in what the client should do about them
}

// add counts a failure, and returns it.
func (t *tally) add(p *route.Problem) *route.Problem {
	if t.failed++; t.first == nil {
		t.first = p
	}
	t.mixed = t.mixed || p.Code != t.first.Code || p.Unknown != t.first.Unknown || p.Retryable != t.first.Retryable
	return p
}

// answer writes the list of results, or returns the problem that all items share.
func (t *tally) answer(w http.ResponseWriter, items int, list any) error {
	switch {
	case t.failed == 0:
		return answer(w, http.StatusOK, list)
	case t.failed == items && !t.mixed:
		return t.first
	}
	return answer(w, http.StatusMultiStatus, list)
}
