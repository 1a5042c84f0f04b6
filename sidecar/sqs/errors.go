package sqs

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"strconv"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/sidecar/sqs/sigv4"
)

// errorKind is a class of errors in Amazon's API.
type errorKind struct {
	name   string // of the exception
	code   string // in the Query protocol, which SDKs also report for JSON
	status int
}

// errorKinds has every kind, for the test of the reference.
var errorKinds []*errorKind

// newKind defines a kind. Its code is its name, unless one is given.
func newKind(status int, name string, code ...string) *errorKind {
	k := &errorKind{name: name, code: append(code, name)[0], status: status}
	errorKinds = append(errorKinds, k)
	return k
}

// legacyKind defines a kind whose code is its name with the service's prefix.
func legacyKind(name string) *errorKind { return newKind(400, name, legacyPrefix+name) }

const legacyPrefix = "AWS.SimpleQueueService."

// The errors of SQS.
var (
	errBatchEntryIdsNotDistinct     = legacyKind("BatchEntryIdsNotDistinct")
	errBatchRequestTooLong          = legacyKind("BatchRequestTooLong")
	errEmptyBatchRequest            = legacyKind("EmptyBatchRequest")
	errInvalidAddress               = newKind(404, "InvalidAddress")
	errInvalidAttributeName         = newKind(400, "InvalidAttributeName")
	errInvalidAttributeValue        = newKind(400, "InvalidAttributeValue")
	errInvalidBatchEntryID          = legacyKind("InvalidBatchEntryId")
	errInvalidMessageContents       = newKind(400, "InvalidMessageContents")
	errInvalidSecurity              = newKind(403, "InvalidSecurity")
	errMessageNotInflight           = legacyKind("MessageNotInflight")
	errOverLimit                    = newKind(403, "OverLimit")
	errQueueDoesNotExist            = newKind(400, "QueueDoesNotExist", legacyPrefix+"NonExistentQueue")
	errQueueNameExists              = newKind(400, "QueueNameExists", "QueueAlreadyExists")
	errReceiptHandleIsInvalid       = newKind(404, "ReceiptHandleIsInvalid")
	errRequestThrottled             = newKind(403, "RequestThrottled")
	errResourceNotFound             = newKind(404, "ResourceNotFoundException")
	errTooManyEntriesInBatchRequest = legacyKind("TooManyEntriesInBatchRequest")
	errUnsupportedOperation         = legacyKind("UnsupportedOperation")
)

// The errors that all AWS services have.
var (
	errAccessDenied               = newKind(403, "AccessDenied")
	errIncompleteSignature        = newKind(400, "IncompleteSignature")
	errInternalFailure            = newKind(500, "InternalFailure")
	errInvalidAction              = newKind(400, "InvalidAction")
	errInvalidClientTokenID       = newKind(403, "InvalidClientTokenId")
	errInvalidParameterValue      = newKind(400, "InvalidParameterValue")
	errMissingAction              = newKind(400, "MissingAction")
	errMissingAuthenticationToken = newKind(403, "MissingAuthenticationToken")
	errMissingParameter           = newKind(400, "MissingParameter")
	errRequestEntityTooLarge      = newKind(413, "RequestEntityTooLarge")
	errRequestExpired             = newKind(400, "RequestExpired")
	errRequestTimeout             = newKind(408, "RequestTimeout")
	errSerialization              = newKind(400, "SerializationException")
	errServiceUnavailable         = newKind(503, "ServiceUnavailable")
	errSignatureDoesNotMatch      = newKind(403, "SignatureDoesNotMatch")
)

func (k *errorKind) errorf(format string, a ...any) error {
	return &apiError{k, fmt.Sprintf(format, a...)}
}

// apiError is an error as the caller of an action gets it.
type apiError struct {
	kind    *errorKind
	message string
}

func (e *apiError) Error() string { return e.kind.name + ": " + e.message }

// senderFault reports whether the request is to blame, and not the sidecar or the cluster.
func (e *apiError) senderFault() bool { return e.kind.status < http.StatusInternalServerError }

func missing(parameter string) error {
	return errMissingParameter.errorf("the request must contain the parameter %s", parameter)
}

// shown quotes a name from a request for an error message, and shortens it. The name may be a URL with a token.
func shown(name string) string {
	const most = 100
	name = tokenInPath.ReplaceAllLiteralString(name, tokenPath+hiddenToken)
	if len(name) > most {
		return strconv.Quote(name[:most]) + "..."
	}
	return strconv.Quote(name)
}

var signatureKinds = map[sigv4.Reason]*errorKind{
	sigv4.Missing:    errMissingAuthenticationToken,
	sigv4.Malformed:  errIncompleteSignature,
	sigv4.UnknownKey: errInvalidClientTokenID,
	sigv4.Expired:    errRequestExpired,
	sigv4.Mismatch:   errSignatureDoesNotMatch,
}

// clientKinds has the kinds of the client's errors, for requests that certainly had no effect.
var clientKinds = map[client.Code]*errorKind{
	client.CodeNotFound:         errQueueDoesNotExist,
	client.CodeMailboxGone:      errQueueDoesNotExist,
	client.CodeExists:           errQueueNameExists,
	client.CodePermissionDenied: errAccessDenied,
	client.CodeUnauthenticated:  errInvalidSecurity,
	client.CodeKeyChanged:       errInvalidSecurity,
	client.CodeBadSeal:          errInvalidSecurity,
	client.CodeNoKey:            errInvalidSecurity,
	client.CodeUnsupported:      errUnsupportedOperation,
	client.CodeBadRequest:       errInvalidParameterValue,
	client.CodeTooLarge:         errInvalidParameterValue,
	client.CodeExpired:          errInvalidParameterValue,
	client.CodeLeaseLost:        errMessageNotInflight,
	client.CodeFull:             errOverLimit,
	client.CodePaused:           errOverLimit,
	client.CodeRateLimited:      errRequestThrottled,
	client.CodeOverloaded:       errServiceUnavailable,
	client.CodeUnreachable:      errServiceUnavailable,
	client.CodeTimeout:          errServiceUnavailable,
	client.CodeShuttingDown:     errServiceUnavailable,
	client.CodeClosed:           errServiceUnavailable,
}

// asAPIError classifies any error.
func asAPIError(err error) *apiError {
	if e, ok := errors.AsType[*apiError](err); ok {
		return e
	}
	kind := errInternalFailure
	if e, ok := errors.AsType[*sigv4.Error](err); ok {
		kind = signatureKinds[e.Reason]
	} else if e, ok := errors.AsType[*client.Error](err); ok && e.Outcome != client.Unknown {
		if known := clientKinds[e.Code]; known != nil {
			kind = known
		} else if e.Retryable {
			kind = errServiceUnavailable
		}
	}
	return &apiError{kind, err.Error()}
}

func bodyTooLarge(maxBody int64) error {
	return errRequestEntityTooLarge.errorf("the body of this request is limited to %d bytes", maxBody)
}

// unreadBody returns the error for a request whose body the backend could not read.
func unreadBody(err error, maxBody int64) error {
	switch {
	case errors.Is(err, client.CodeTooLarge):
		return bodyTooLarge(maxBody)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errRequestTimeout.errorf("the body of the request arrived too slowly")
	case errors.Is(err, client.CodeBadRequest):
		return errSerialization.errorf("the body of the request is incomplete")
	}
	return err
}
