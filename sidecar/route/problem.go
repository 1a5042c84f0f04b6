package route

import (
	"fmt"
	"net/http"
	"strconv"
	"time"
)

const problemMediaType = "application/problem+json"

// A Problem is an error as an HTTP client gets it, in the format of RFC 9457. It must not contain a secret, or a value
// from the request's body or headers.
type Problem struct {
	Status int
	Code   string // the cause, for programs
	Detail string // what happened
	Hint   string // what to do next

	Unknown    bool          // the request may have taken effect
	Retryable  bool          // the same request may succeed later
	RetryAfter time.Duration // how long to wait before that, or 0
}

// BadRequest returns the problem of an invalid request.
func BadRequest(hint, format string, args ...any) *Problem {
	return &Problem{
		Status: http.StatusBadRequest, Code: "bad_request", Detail: fmt.Sprintf(format, args...), Hint: hint,
	}
}

func (p *Problem) Error() string { return p.Code + ": " + p.Detail }

// MarshalJSON returns the document that [ProblemType] describes.
func (p *Problem) MarshalJSON() ([]byte, error) {
	outcome := "definite"
	if p.Unknown {
		outcome = "unknown"
	}
	return marshal(struct {
		Title     string `json:"title"`
		Status    int    `json:"status"`
		Code      string `json:"code"`
		Detail    string `json:"detail"`
		Hint      string `json:"hint"`
		Outcome   string `json:"outcome"`
		Retryable bool   `json:"retryable"`
	}{http.StatusText(p.Status), p.Status, p.Code, p.Detail, p.Hint, outcome, p.Retryable}, "")
}

// Write answers a request with the problem.
func (p *Problem) Write(w http.ResponseWriter) {
	if p.RetryAfter > 0 {
		w.Header().Set("Retry-After", strconv.FormatInt(int64((p.RetryAfter+time.Second-1)/time.Second), 10))
	}
	if p.Status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	writeJSON(w, p.Status, problemMediaType, p) // The client of a failed write has gone, and needs no answer.
}

// ProblemType describes the JSON form of a [Problem].
var ProblemType = &Type{Kind: Object, Name: "Problem", Doc: "An error, in the format of RFC 9457.", Fields: []Field{
	Required("title", AnyString, "The name of the HTTP status."),
	Required("status", AnyInteger, "The HTTP status."),
	Required("code", AnyString, "The cause, for programs. Later versions may add codes."),
	Required("detail", AnyString, "What happened, for people."),
	Required("hint", AnyString, "What to do next, for people."),
	Required("outcome", Enum("definite", "unknown"),
		"With `definite`, the request had no effect. With `unknown`, it may have taken effect."),
	Required("retryable", Bool, "Whether the same request may succeed later."),
}}
