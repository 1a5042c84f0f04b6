// Package protocol defines what the conformance runner and the driver of a client say to each other: one line of JSON
// for each request and each answer. client/conformance/README.md describes it for the authors of drivers.
package protocol

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"testing/iotest"
	"time"
)

// Request asks a driver for one operation. Durations are in milliseconds, and bodies are in base64.
type Request struct {
	Op      string `json:"op"`
	Timeout int64  `json:"timeout"`

	Context     string       `json:"context"`
	As          string       `json:"as"`
	Lazy        bool         `json:"lazy"`
	Credentials *Credentials `json:"credentials"` // in place of Context and As

	Mailbox   string            `json:"mailbox"` // a name, or a wildcard pattern
	Mailboxes []string          `json:"mailboxes"`
	Settings  Settings          `json:"settings"`
	Signed    bool              `json:"signed"`
	Labels    map[string]string `json:"labels"`

	Body        []byte            `json:"body"`
	Stream      bool              `json:"stream"`
	Source      string            `json:"source"` // of a stream: once, sized, broken or used
	Key         string            `json:"key"`
	Step        string            `json:"step"`   // the name of a step of Ref or Origin
	Origin      string            `json:"origin"` // the step origin of a message
	OrderKey    string            `json:"order_key"`
	Priority    string            `json:"priority"`
	Delay       int64             `json:"delay"`
	TTL         int64             `json:"ttl"`
	Compress    bool              `json:"compress"`
	Headers     map[string]string `json:"headers"`
	ContentType string            `json:"content_type"`
	ReplyTo     string            `json:"reply_to"`
	Correlation string            `json:"correlation"` // hexadecimal
	ReceiptTo   string            `json:"receipt_to"`
	Owners      []string          `json:"owners"`

	Count  int      `json:"count"`
	Lease  int64    `json:"lease"`
	PerKey int      `json:"per_key"`
	Ref    string   `json:"ref"`
	Handle string   `json:"handle"`
	Kind   string   `json:"kind"` // of a nack: retry, fail, final or release
	Reason string   `json:"reason"`
	States []string `json:"states"`
	Seq    string   `json:"seq"`
	Leased bool     `json:"leased"`
	ID     string   `json:"id"`

	TimeLimit int64 `json:"time_limit"`
}

// Limit returns the time limit of the operation. Without a timeout, it leaves the limit to the runner.
func (r *Request) Limit() time.Duration {
	return cmp.Or(time.Duration(r.Timeout)*time.Millisecond, 24*time.Hour)
}

// OpenStream returns the body as the kind of stream that Source names.
func (r *Request) OpenStream() io.Reader {
	switch body := bytes.NewReader(r.Body); r.Source {
	case "sized":
		return body
	case "broken":
		return io.MultiReader(body, iotest.ErrReader(errors.New("the stream broke")))
	default:
		return io.MultiReader(body) // This hides the length.
	}
}

// Credentials are the contents of a context and of an identity's files.
type Credentials struct {
	Cluster     string            `json:"cluster"`
	Nodes       map[string]string `json:"nodes"`
	CA          string            `json:"ca"`
	Identity    []byte            `json:"identity"`
	Certificate string            `json:"certificate"`
	Key         string            `json:"key"`
}

// Settings are the mailbox settings that the suite uses. A zero value leaves a setting as it is.
type Settings struct {
	Lease    int64    `json:"lease"`
	Failures uint64   `json:"failures"`
	Opens    []string `json:"opens"`
	Order    string   `json:"order"`
	Keep     int64    `json:"keep"`
	Receipts string   `json:"receipts"`
	TTL      int64    `json:"ttl"`
	Keys     string   `json:"keys"`
	KeysLast string   `json:"keys_last"`
}

// Answer has either the result of an operation or its error.
type Answer struct {
	Result any    `json:"result,omitempty"`
	Error  *Error `json:"error,omitempty"`
}

// Error is the failure of an operation, as the client has reported it.
type Error struct {
	Code      string `json:"code"`
	Outcome   string `json:"outcome"`
	Retryable bool   `json:"retryable"`
	Hint      string `json:"hint"`
	Detail    string `json:"detail"`
}

func (e *Error) Error() string { return e.Code + ": " + e.Detail }

// Hello is the result of the operation hello.
type Hello struct {
	Name string `json:"name"`
	// Lacks names the features that the client does not have. The suite tests all others.
	Lacks []string `json:"lacks"`
}

// Object is the result of an operation, or a part of it.
type Object = map[string]any

// Operations are the operations of a driver, by their names.
type Operations map[string]func(*Request) (any, error)

// Serve answers requests one after another until in ends.
func (ops Operations) Serve(in io.Reader, out io.Writer) error {
	requests, answers := json.NewDecoder(in), json.NewEncoder(out)
	requests.DisallowUnknownFields()
	for {
		var r Request
		if err := requests.Decode(&r); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := answers.Encode(ops.answer(&r)); err != nil {
			return err
		}
	}
}

func (ops Operations) answer(r *Request) Answer {
	result, err := any(nil), fmt.Errorf("the driver has no operation %q", r.Op)
	if op := ops[r.Op]; op != nil {
		result, err = op(r)
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return Answer{Error: e}
	} else if err != nil {
		return Answer{Error: &Error{Code: "driver", Detail: err.Error()}}
	}
	return Answer{Result: result}
}
