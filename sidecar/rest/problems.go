package rest

import (
	"cmp"
	"errors"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/sidecar/route"
	"github.com/sealmq/sealmq/wire"
)

// statusDocs describes the error statuses in the OpenAPI file.
var statusDocs = map[int]string{
	http.StatusBadRequest:            "The request is invalid, or its body is incomplete.",
	http.StatusUnauthorized:          "The token is missing or wrong.",
	http.StatusForbidden:             "The service lacks a permission, or the request has an Origin header.",
	http.StatusNotFound:              "The mailbox or the message does not exist.",
	http.StatusRequestTimeout:        "The body has arrived too slowly.",
	http.StatusConflict:              "The state of the mailbox, the message or the keys does not allow the request.",
	http.StatusRequestEntityTooLarge: "The body is too large.",
	http.StatusUnsupportedMediaType:  "The body has the wrong Content-Type, or has a Content-Encoding.",
	http.StatusTooManyRequests:       "The mailbox is full or paused, or a rate limit applies. See Retry-After.",
	http.StatusInternalServerError:   "The sidecar or a node has an internal error, or cannot use its files.",
	http.StatusBadGateway:            "The cluster has refused the sidecar, or has sent data that does not verify.",
	http.StatusServiceUnavailable:    "The request had no effect, and may succeed later. See Retry-After.",
	http.StatusGatewayTimeout: "The outcome is unknown: the request may have taken effect. Repeat a send only with " +
		"the same idempotency key.",
}

// statuses groups the codes of the client by their HTTP status. The hint is for errors that have none of their own.
var statuses = []struct {
	status int
	codes  []client.Code
	hint   string
}{
	{http.StatusBadRequest, []client.Code{client.CodeBadRequest},
		"Correct the request. GET /v1/openapi.json describes all routes."},
	{http.StatusForbidden, []client.Code{client.CodePermissionDenied},
		"Ask an operator to run: sealmq grant add SERVICE ACTION MAILBOX"},
	{http.StatusNotFound, []client.Code{client.CodeNotFound, client.CodeMailboxGone, client.CodePositionGone},
		"Check the name. The mailbox's owner creates it with: PUT /v1/mailboxes/NAME"},
	{http.StatusConflict, []client.Code{
		client.CodeExists, client.CodePreconditionFailed, client.CodeExpired, client.CodeIDConflict,
		client.CodeIDTooOld, client.CodeLeaseLost, client.CodeNoKey, client.CodeKeyChanged, client.CodeUnsupported,
		client.CodePlainRefused, client.CodePredecessorFailed, client.CodeReceiptMailbox,
		client.CodeReceiptUndeliverable,
	}, "Repeating the request is unlikely to help. To inspect the mailbox, run: sealmq mailbox explain NAME"},
	{http.StatusRequestEntityTooLarge, []client.Code{client.CodeTooLarge},
		"Send less in one request. Only POST /v1/mailboxes/NAME/messages takes a message above 1 MiB."},
	{http.StatusTooManyRequests, []client.Code{client.CodeFull, client.CodePaused, client.CodeRateLimited},
		"Wait for the time in Retry-After, then repeat the request."},
	{http.StatusInternalServerError, []client.Code{client.CodeInternal, client.CodeConfig}, internalHint},
	{http.StatusBadGateway, []client.Code{
		client.CodeUnauthenticated, client.CodeWrongCluster, client.CodeUnsupportedVersion, client.CodeClockSkew,
		client.CodeBadSeal,
	}, "Ask an operator to look at the sidecar's log, and to run: sealmq doctor"},
	{http.StatusServiceUnavailable, []client.Code{
		client.CodeUnreachable, client.CodeTimeout, client.CodeNotLeader, client.CodeUnavailable, client.CodeOverloaded,
		client.CodeShuttingDown, client.CodeLeadershipLost, client.CodeSessionUnknown, client.CodeIdle,
		client.CodeClosed,
	}, "Wait for the time in Retry-After, then repeat the request. To check the cluster, run: sealmq status"},
}

// details describe the errors for which a node may send only the code.
var details = map[client.Code]string{
	client.CodeIDConflict:        "this idempotency key was already used with another body",
	client.CodeLeaseLost:         "the message is not leased under this handle",
	client.CodePredecessorFailed: "an earlier message with the same ordering key is not acknowledged",
	client.CodeMailboxGone:       "the mailbox was deleted",
	client.CodeFull:              "the mailbox or the cluster has no space for the message",
	client.CodePaused:            "sending to the mailbox is paused",
}

const internalHint = "Look at the logs of the sidecar and the nodes, and run: sealmq doctor"

// explain converts an error into a problem. A code that only a newer node knows is an internal error.
func explain(err error) *route.Problem {
	p := describe(err)
	status, hint := statusOf(client.Code(p.Code))
	p.Status, p.Hint = status, cmp.Or(p.Hint, hint)
	switch {
	case p.Unknown:
		return unknownOutcome(p, true, "The request may have taken effect, and it is safe to repeat. If a repeated "+
			"ack or nack fails with lease_lost, the first one has probably succeeded.")
	case status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable:
		p.Retryable, p.RetryAfter = true, max(p.RetryAfter, time.Second)
	case status == http.StatusBadRequest && errors.Is(err, os.ErrDeadlineExceeded):
		p.Status, p.Code, p.Retryable = http.StatusRequestTimeout, "request_timeout", true
		p.Hint = "Send the body without pauses. If a slow program produces it, write it to a file first."
	case errors.Is(err, wire.ErrHandle):
		p.Hint = "Use the complete value of the field handle of a received message. It begins with h1."
	}
	return p
}

// describe returns a problem without a status.
func describe(err error) *route.Problem {
	e, ok := errors.AsType[*client.Error](err)
	if !ok {
		p := fail.Explain(err)
		return &route.Problem{Code: p.Code, Detail: p.Message, Hint: p.Hint}
	}
	p := &route.Problem{
		Code: string(e.Code), Detail: e.Detail, Hint: e.Hint,
		Unknown: e.Outcome == client.Unknown, Retryable: e.Retryable, RetryAfter: e.RetryAfter,
	}
	if e.Err != nil {
		p.Detail = strings.TrimPrefix(p.Detail+": "+e.Err.Error(), ": ")
	}
	p.Detail = cmp.Or(p.Detail, details[e.Code], "the cluster answered with "+p.Code)
	if changed, ok := errors.AsType[*client.KeyChangedError](err); ok {
		p.Hint = changed.Advice()
	}
	// These hints name a call of the Go client, or a command that has an equivalent in this API.
	if strings.Contains(strings.ToLower(p.Hint), "client.") || e.Code == client.CodeNotFound {
		p.Hint = ""
	}
	return p
}

func statusOf(code client.Code) (status int, hint string) {
	for _, s := range statuses {
		for _, c := range s.codes {
			if c == code {
				return s.status, s.hint
			}
		}
	}
	return http.StatusInternalServerError, internalHint
}

// unknownOutcome gives a problem the status 504. It is never 503, which clients and proxies retry by themselves.
func unknownOutcome(p *route.Problem, retryable bool, hint string) *route.Problem {
	p.Status, p.Unknown, p.Retryable, p.RetryAfter, p.Hint = http.StatusGatewayTimeout, true, retryable, 0, hint
	return p
}

// explainSend is [explain] for a send. After an unknown outcome, only a send with an idempotency key can be repeated.
func explainSend(err error, keyed bool) *route.Problem {
	switch p := explain(err); {
	case !p.Unknown:
		return p
	case keyed:
		return unknownOutcome(p, true, "The message may have been stored. Send it again with the same "+
			"idempotency key or step, which prevents a duplicate.")
	default:
		return unknownOutcome(p, false, "The message may have been stored, so sending it again may create a "+
			"duplicate. To make retries safe, give each message an idempotency key.")
	}
}
