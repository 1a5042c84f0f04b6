package backend

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/sealmq/sealmq/client"
)

// failure returns the error of a request that had no effect.
func failure(code client.Code, cause error, detail, hint string) *client.Error {
	return &client.Error{Code: code, Outcome: client.Definite, Err: cause, Detail: detail, Hint: hint}
}

// temporary returns the error of a request that had no effect and may succeed in a moment.
func temporary(code client.Code, cause error, detail, hint string) *client.Error {
	e := failure(code, cause, detail, hint)
	e.Retryable, e.RetryAfter = true, time.Second
	return e
}

// asError returns the client's error in err, or nil if err is nil.
func asError(err error) *client.Error {
	if e, ok := errors.AsType[*client.Error](err); ok || err == nil {
		return e
	}
	return failure(client.CodeInternal, err, "", "")
}

func errDraining() error {
	return temporary(client.CodeShuttingDown, nil, "the sidecar is stopping and hands out no more messages",
		"Settle the messages that you have, and receive again when the sidecar has restarted")
}

func errCancelled(ctx context.Context) error {
	return failure(client.CodeTimeout, context.Cause(ctx), "the receive was cancelled", "")
}

func errNoMemory() error {
	return temporary(client.CodeOverloaded, nil, "other requests are using the sidecar's memory for bodies",
		"Retry, make fewer large requests at once, or raise --memory")
}

func errTooLarge(limit int64) error {
	return failure(client.CodeTooLarge, nil, fmt.Sprintf("the request's body is larger than %d bytes", limit),
		"Send less in one request")
}

func errReading(cause error) error {
	if errors.Is(cause, os.ErrDeadlineExceeded) {
		return failure(client.CodeBadRequest, os.ErrDeadlineExceeded, "the request's body arrived too slowly",
			"Send the request again")
	}
	return failure(client.CodeBadRequest, cause, "the request's body is incomplete", "Send the request again")
}

// OfCreation explains why this identity may not create a mailbox. The client only asks for the manage permission,
// which would let a producer become the owner of its consumer's mailbox.
func (b *Backend) OfCreation(ctx context.Context, mailbox string, err error) error {
	if !errors.Is(err, client.CodePermissionDenied) {
		return err
	}
	grant := ""
	// Only an identity with some permission on a name learns that the mailbox is missing.
	if _, err := b.Client().DescribeMailbox(ctx, mailbox); errors.Is(err, client.CodePermissionDenied) {
		grant = fmt.Sprintf(", and ask an operator for: sealmq grant add %s send %s", b.name, mailbox)
	}
	return failure(client.CodePermissionDenied, nil, fmt.Sprintf("%s may not create %s", b.name, mailbox),
		fmt.Sprintf("Only the service that creates a mailbox can read it. If %[1]s only sends, let the receiving "+
			"service create it first%[3]s. To make %[1]s its owner and only receiver instead, ask for: "+
			"sealmq grant add %[1]s manage %[2]s", b.name, mailbox, grant))
}

// ofUnknownHandle explains the errors that a handle from another sidecar may have caused.
func ofUnknownHandle(err error) error {
	const hint = "Settle a message through a sidecar of the service that has received it"
	switch {
	case errors.Is(err, client.CodePermissionDenied):
		return failure(client.CodePermissionDenied, nil,
			"the handle belongs to another service, or this service may no longer receive from its mailbox", hint)
	case errors.Is(err, client.CodeMailboxGone):
		return failure(client.CodeMailboxGone, nil,
			"the handle's mailbox was deleted, or the handle belongs to another cluster", hint)
	}
	return err
}
