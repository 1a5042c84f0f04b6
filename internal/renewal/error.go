package renewal

import (
	"fmt"

	"github.com/sealmq/sealmq/wire"
)

// Kind classifies an [Error].
type Kind int

// The kinds of errors.
const (
	Refused     Kind = iota // the arguments are invalid, or a condition of this step is not met
	NotFound                // there is no such certificate
	Unconfirmed             // an operator must decide whether the certificate is renewed
	Unreachable             // no node answered in time; a retry may succeed
	Denied                  // a node rejected the request
)

// Error is a failure that an operator can act on.
type Error struct {
	Kind    Kind
	Code    wire.Code // the node's error code, if Kind is Denied
	Message string
	Hint    string // what to do next; may be empty

	cause error
}

func (e *Error) Error() string { return e.Message }

func (e *Error) Unwrap() error { return e.cause }

func refuse(format string, args ...any) error {
	return &Error{Kind: Refused, Message: fmt.Sprintf(format, args...)}
}
