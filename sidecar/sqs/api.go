// Package sqs serves the JSON and Query protocols of Amazon SQS on top of SealMQ mailboxes. docs/reference/sqs.md
// describes what applications see.
//
// A request is authenticated, looked up in the table of actions, decoded strictly and passed to the action's
// method of [call]. Whatever the package does not support, it refuses with an error that SDKs can show.
//
// A queue is a mailbox. Its attributes are settings of the mailbox, or labels that the mailbox's owner has signed, so
// the package stores nothing itself and all sidecars see the same queues.
package sqs

import (
	"log/slog"
	"mime"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/sidecar/backend"
	"github.com/sealmq/sealmq/sidecar/sqs/sigv4"
	"github.com/sealmq/sealmq/sidecar/token"
)

const contentType = "application/x-amz-json-1.0"

// maxUnverified limits the bytes of all large request bodies that are being read, verified and decoded. A signature can
// be verified only after the body was read, so without this limit a caller without the token could occupy all the
// memory of the backend.
const maxUnverified = 2 * largeBody

// Options configures an [API].
type Options struct {
	Backend *backend.Backend // its identity's name is the access key ID
	Tokens  *token.Set
	Prefix  string   // put before the short name of a queue to form the name of its mailbox
	Owners  []string // who must own the mailboxes: PATTERN=NAME, or NAME for all others
	Map     []string // other prefixes for some short names: PATTERN=PREFIX
	Log     *slog.Logger

	GroupBatches       bool // a receive can return several messages of a FIFO group
	KeepOpen           bool // new queues get keys-last=1y, also from a deployment token
	ShortKeys          bool // without KeepOpen, new queues get keys-last=30d, also from the full token
	DeleteExpired      bool // new queues get the shortest dead-keep
	PurgeSparesDead    bool // PurgeQueue leaves the dead letters of the mailbox
	AcceptDenyPolicies bool // a Policy that denies something is stored, although it has no effect
	PlainURLs          bool // queue URLs lack the token of the endpoint
	InboxKeys          bool // a receiver that asks for all message attributes gets the inbox key too
	FailOnOutage       bool // a long poll that meets an outage fails, and does not end empty
}

// API is the HTTP handler of the SQS API.
type API struct {
	backend    *backend.Backend
	log        *slog.Logger
	tokens     *token.Set
	verifier   *sigv4.Verifier
	unverified *semaphore.Weighted
	names      names
	owners     owners
	queues     queueCache
	warnings   *throttle.Log
	movers     movers

	groupBatches, keepOpen, shortKeys, acceptDenials bool // see Options
	deleteExpired, purgeDead, plainURLs, inboxKeys   bool // likewise
	emptyOnOutage                                    bool // likewise
}

// New returns the handler of the SQS API.
func New(o Options) (*API, error) {
	names, err := parseNames(o.Prefix, o.Map)
	if err != nil {
		return nil, err
	}
	owners, err := parseOwners(o.Owners)
	if err != nil {
		return nil, err
	}
	return &API{
		backend:    o.Backend,
		log:        o.Log,
		tokens:     o.Tokens,
		verifier:   sigv4.NewVerifier(o.Backend.Name(), o.Tokens.Secrets),
		unverified: semaphore.NewWeighted(maxUnverified),
		names:      names,
		owners:     owners,
		warnings:   throttle.New(o.Log, time.Minute),
		movers:     newMovers(),

		groupBatches: o.GroupBatches, keepOpen: o.KeepOpen, acceptDenials: o.AcceptDenyPolicies, shortKeys: o.ShortKeys,
		deleteExpired: o.DeleteExpired, purgeDead: !o.PurgeSparesDead, plainURLs: o.PlainURLs, inboxKeys: o.InboxKeys,
		emptyOnOutage: !o.FailOnOutage,
	}, nil
}

// Recognizes reports whether a request is meant for the SQS API. That includes presigned URLs and requests for other
// services of AWS, so that they can be refused in a form that their senders understand.
func Recognizes(r *http.Request) bool {
	return len(r.Header["X-Amz-Target"]) > 0 || strings.HasPrefix(r.Header.Get("Authorization"), "AWS4-") ||
		strings.HasPrefix(r.URL.Path, tokenPath) || isPresigned(r)
}

// Forbid refuses a request with AccessDenied, in the protocol of that request.
func Forbid(w http.ResponseWriter, r *http.Request, message string) {
	writeError(w, r, &apiError{errAccessDenied, message})
}

func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{API: a, ctx: r.Context(), request: r, xml: !speaksJSON(r)}
	release := func() {}
	defer func() { release() }()
	var out any
	run, err := c.accept(&release)
	if err == nil {
		out, err = run(c)
	}
	c.answer(w, out, err)
}

// accept authenticates and decodes the request. It sets release to the function that returns the body's memory.
func (c *call) accept(release *func()) (handler, error) {
	r := c.request
	maxBody := int64(largeBody) // The Query protocol names the action in the body.
	var act *action
	if !c.xml {
		act = actionOf(r.Header.Get("X-Amz-Target"))
		r.Pattern, maxBody = act.name, act.maxBody
	}
	claim, err := c.checkHeaders()
	if err != nil {
		return nil, err
	}
	done, err := c.admit(maxBody)
	if err != nil {
		return nil, err
	}
	defer done()
	var body []byte
	if body, *release, err = c.backend.ReadBody(c.ctx, r.Body, r.ContentLength, maxBody); err != nil {
		return nil, unreadBody(err, maxBody)
	}
	if c.scope == token.None {
		if err := c.checkSignature(&claim, body); err != nil {
			return nil, err
		}
	}
	if c.xml {
		return c.acceptQuery(body)
	}
	if err := checkProtocol(r); err != nil {
		return nil, err
	}
	return c.acceptAction(act, func(in any) error { return decode(body, in) })
}

// acceptQuery decodes an authenticated request of the Query protocol.
func (c *call) acceptQuery(body []byte) (handler, error) {
	q, err := c.readQuery(body)
	if err != nil {
		return nil, err
	}
	act := actionNamed(q.action)
	c.request.Pattern = act.name
	if int64(len(body)+len(c.request.URL.RawQuery)) > act.maxBody {
		return nil, bodyTooLarge(act.maxBody)
	}
	return c.acceptAction(act, q.decode)
}

func (c *call) acceptAction(act *action, fill decoder) (handler, error) {
	if err := c.checkScope(act); err != nil {
		return nil, err
	}
	return act.decode(fill)
}

// admit waits until the request's body fits within maxUnverified.
func (c *call) admit(maxBody int64) (done func(), err error) {
	size := c.request.ContentLength
	if size < 0 {
		size = maxBody
	}
	if size <= smallBody || size > maxBody {
		return func() {}, nil
	}
	ctx, stop := c.backend.Request(c.ctx)
	defer stop()
	if c.unverified.Acquire(ctx, size) != nil {
		return nil, errServiceUnavailable.errorf("the sidecar is reading too many large requests. Try again later")
	}
	return func() { c.unverified.Release(size) }, nil
}

// speaksJSON reports whether the sender of a request expects an answer in JSON.
func speaksJSON(r *http.Request) bool {
	return len(r.Header["X-Amz-Target"]) > 0 ||
		strings.Contains(r.Header.Get("Content-Type"), "json") && !r.URL.Query().Has("Action")
}

func checkProtocol(r *http.Request) error {
	media := r.Header.Get("Content-Type")
	if media != contentType {
		media, _, _ = mime.ParseMediaType(media)
	}
	switch {
	case len(r.Header["X-Amz-Target"]) != 1:
		return errMissingAction.errorf("the request must have one X-Amz-Target header, such as %sListQueues",
			targetPrefix)
	case r.Method != http.MethodPost || media != contentType:
		return errSerialization.errorf("the request must be a POST with the content type %s", contentType)
	case r.URL.RawQuery != "":
		return errSerialization.errorf("parameters belong in the body of the request, not in the query of its URL")
	}
	return nil
}
