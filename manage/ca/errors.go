package ca

import (
	"fmt"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/wire"
)

// ErrorKind classifies an [Error].
type ErrorKind int

// The kinds of errors.
const (
	Refused     ErrorKind = iota // the arguments are invalid, or a condition of this step is not met
	NotFound                     // there is no such certificate
	Unconfirmed                  // an operator must decide whether the certificate is renewed
	Unreachable                  // no node answered in time; a retry may succeed
	Denied                       // a node rejected the request
	Conflict                     // the step was taken before, and must not be repeated
)

// Error is a failure of a renewal that an operator can act on.
type Error struct {
	Kind    ErrorKind
	Code    wire.Code // the node's error code, if Kind is Denied
	Message string
	Hint    string // what to do next; may be empty
	Err     error
}

func (e *Error) Error() string { return e.Message }

func (e *Error) Unwrap() error { return e.Err }

// NoAuthorityError means that a directory lacks a CA.
type NoAuthorityError struct {
	CA   string
	Kind pki.Kind
}

func (e *NoAuthorityError) Error() string { return fmt.Sprintf("no %s CA in %s", e.Kind, e.CA) }
