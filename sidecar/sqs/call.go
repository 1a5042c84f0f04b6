package sqs

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/sidecar/token"
)

// call is one request. The actions are its methods.
type call struct {
	*API
	ctx     context.Context // ends when the caller has gone
	request *http.Request
	region  string // of the signature
	xml     bool   // the request uses the Query protocol
	scope   token.Scope
	// basePath is the part of the path that has a token, if any. Some clients send requests to the URL of a queue, so
	// by default that has it too.
	basePath string

	// resolved is the queue that the action has looked up, if any.
	resolved *queue
	// answered, if an action sets it, is called after the answer was sent. Its argument is nil unless the caller may
	// not have received the action's output.
	answered func(error)
}

// empty is the output of an action that returns nothing.
type empty struct{}

// rawJSON is an output that its action has already encoded.
type rawJSON []byte

// cluster returns the client, and the context for the requests of one step of an action.
func (c *call) cluster() (*client.Client, context.Context, context.CancelFunc) {
	ctx, stop := c.backend.Request(c.ctx)
	return c.backend.Client(), ctx, stop
}

// url returns the URL of a queue. It repeats the request's host, under which the caller can reach the sidecar.
func (c *call) url(queue string) string {
	scheme := "http://"
	if c.request.TLS != nil {
		scheme = "https://"
	}
	base := c.basePath
	if c.plainURLs {
		base = ""
	}
	return scheme + c.request.Host + base + "/" + account + "/" + queue
}

// arn returns the ARN of a mailbox.
func (c *call) arn(mailbox string) string { return queueARN(c.region, c.names.queue(mailbox)) }

// answer sends the output of an action, or its error.
func (c *call) answer(w http.ResponseWriter, out any, err error) {
	var body []byte
	media := contentType
	if batch, ok := out.(interface{ editFailures(func(string) string) }); ok && err == nil {
		batch.editFailures(c.hideToken)
	}
	if err == nil && c.xml {
		media = xmlType
		body, err = encodeXML(c.request.Pattern, out, assignRequestID(w))
	} else if err == nil {
		body, err = encode(out)
	}
	if err == nil {
		// The context is checked first, because it also ends when the caller closes the connection after the answer.
		gone := c.ctx.Err()
		err = cmp.Or(write(w, http.StatusOK, media, body), gone)
	} else {
		e := asAPIError(err)
		if e.kind == errQueueDoesNotExist && c.resolved != nil {
			c.forget(c.resolved)
		}
		// The message may name a mailbox or repeat a parameter, so it is not logged.
		c.log.Debug("an SQS request failed", "action", c.request.Pattern, "error", e.kind.name)
		writeError(w, c.request, &apiError{e.kind, c.hideToken(e.message)})
	}
	if c.answered != nil {
		c.answered(err)
	}
}

func encode(out any) ([]byte, error) {
	if raw, ok := out.(rawJSON); ok {
		return raw, nil
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(out)
	return b.Bytes(), err
}

func write(w http.ResponseWriter, status int, media string, body []byte) error {
	h := w.Header()
	h.Set("Content-Type", media)
	h.Set("Content-Length", strconv.Itoa(len(body)))
	assignRequestID(w)
	w.WriteHeader(status)
	if _, err := w.Write(body); err != nil {
		return err
	}
	return http.NewResponseController(w).Flush()
}

// assignRequestID gives an answer its ID, unless it has one, and returns it.
func assignRequestID(w http.ResponseWriter) string {
	const header = "X-Amzn-Requestid"
	id := w.Header().Get(header)
	if id == "" {
		id = rand.Text()
		w.Header().Set(header, id)
	}
	return id
}

// writeError sends an error in the protocol of the request. If that fails, the caller has gone.
func writeError(w http.ResponseWriter, r *http.Request, e *apiError) {
	fault := "Receiver"
	if e.senderFault() {
		fault = "Sender"
	}
	if speaksJSON(r) {
		// SDKs choose the class of an exception by __type, and report the code in this header.
		w.Header().Set("X-Amzn-Query-Error", e.kind.code+";"+fault)
		body, _ := encode(map[string]string{"__type": "com.amazonaws.sqs#" + e.kind.name, "message": e.message})
		write(w, e.kind.status, contentType, body)
		return
	}
	write(w, e.kind.status, xmlType, encodeXMLError(fault, e, assignRequestID(w)))
}
