package bench

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/sealmq/sealmq/internal/sys/network"
)

// The load generator shares its CPUs with what it measures. It therefore writes JSON by appending, and finds the
// members of an answer by searching for their names. That is enough for base64 and handles, which need no escapes.

// A caller makes HTTP requests to one sidecar.
type caller struct {
	Sidecar
	*http.Transport
}

func newCaller(s Sidecar) *caller {
	return &caller{s, &http.Transport{
		DialContext: network.DialContext, DisableCompression: true, MaxIdleConnsPerHost: 1 << 16,
		ReadBufferSize: 32 << 10, WriteBufferSize: 32 << 10, // a batch takes one system call
		// The transport also pools connections that it has never used, and a sidecar closes those after 10 seconds.
		IdleConnTimeout: 3 * time.Second,
	}}
}

// buffers hold the bodies of requests and answers.
var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// request returns a request with the bearer token.
func (c *caller) request(ctx context.Context, method, path, contentType string, body io.Reader) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, method, c.URL+path, body)
	if err != nil {
		return nil, err
	}
	if r.Header.Set("Authorization", "Bearer "+c.Token); contentType != "" {
		r.Header.Set("Content-Type", contentType)
	}
	return r, nil
}

// do makes a request, and copies the answer to w. Any status but 200 and 201 is an error.
func (c *caller) do(r *http.Request, w io.Writer) error {
	answer, err := c.RoundTrip(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK && answer.StatusCode != http.StatusCreated {
		text, _ := io.ReadAll(io.LimitReader(answer.Body, 1<<10))
		return fmt.Errorf("%s answered %s: %q", c.Name, answer.Status, text)
	}
	_, err = io.Copy(w, answer.Body)
	return err
}

// A call is a POST whose body and answer are small.
type call struct {
	path, contentType string
	write             func(body []byte) []byte           // appends the body
	sign              func(r *http.Request, body []byte) // may be nil
	read              func(answer []byte) error          // may be nil; must not keep answer
}

func (c *caller) post(ctx context.Context, call call) error {
	body, answer := buffers.Get().(*bytes.Buffer), buffers.Get().(*bytes.Buffer)
	body.Reset()
	answer.Reset()
	body.Write(call.write(body.AvailableBuffer()))
	r, err := c.request(ctx, http.MethodPost, call.path, call.contentType, bytes.NewReader(body.Bytes()))
	if err != nil {
		return err
	}
	if call.sign != nil {
		call.sign(r, body.Bytes())
	}
	if err := c.do(r, answer); err != nil {
		return err // the transport may still be reading the body
	}
	defer buffers.Put(body)
	defer buffers.Put(answer)
	if call.read == nil {
		return nil
	}
	return call.read(answer.Bytes())
}

// create ensures that a mailbox exists. settings is a JSON object.
func (c *caller) create(ctx context.Context, mailbox, settings string) error {
	r, err := c.request(ctx, http.MethodPut, "/v1/mailboxes/"+mailbox, jsonType,
		bytes.NewBufferString(`{"settings":`+settings+`}`))
	if err != nil {
		return err
	}
	return c.do(r, io.Discard)
}

// appendList appends the n elements of a JSON array, and closes the array and the object that ends with it.
func appendList(b []byte, n int, element func(b []byte, i int) []byte) []byte {
	for i := range n {
		if i > 0 {
			b = append(b, ',')
		}
		b = element(b, i)
	}
	return append(b, "]}"...)
}

// members returns the values of all string members that begin with start, such as `"handle":"`.
func members(answer []byte, start string) (values [][]byte) {
	for {
		_, rest, found := bytes.Cut(answer, []byte(start))
		if !found {
			return values
		}
		var value []byte
		value, answer, _ = bytes.Cut(rest, []byte(`"`))
		values = append(values, value)
	}
}

type sidecarMessage struct {
	handle string
	body   []byte
}

func (m *sidecarMessage) Body() []byte { return m.body }

// readMessages returns the messages of an answer. handle and body are as the start of [members].
func readMessages(answer []byte, handle, body string) (messages []Received, err error) {
	handles, bodies := members(answer, handle), members(answer, body)
	if len(handles) != len(bodies) {
		return nil, fmt.Errorf("an answer has %d handles and %d bodies", len(handles), len(bodies))
	}
	for i := range handles {
		m := &sidecarMessage{handle: string(handles[i])}
		if m.body, err = base64.StdEncoding.AppendDecode(nil, bodies[i]); err != nil {
			return nil, errTorn
		}
		messages = append(messages, m)
	}
	return messages, nil
}

const jsonType = "application/json"

// httpAPI is the sidecar's own API. It answers 200 to a list only if every item has succeeded.
type httpAPI struct{ sending, receiving *caller }

func (a httpAPI) send(ctx context.Context, mailbox string, bodies [][]byte) error {
	if len(bodies) == 1 {
		return a.sending.post(ctx, call{
			path:  "/v1/mailboxes/" + mailbox + "/messages",
			write: func(b []byte) []byte { return append(b, bodies[0]...) },
		})
	}
	return a.sending.post(ctx, call{
		path: "/v1/mailboxes/" + mailbox + "/batch", contentType: jsonType,
		write: func(b []byte) []byte {
			return appendList(append(b, `{"messages":[`...), len(bodies), func(b []byte, i int) []byte {
				return append(base64.StdEncoding.AppendEncode(append(b, `{"body":"`...), bodies[i]), `"}`...)
			})
		},
	})
}

func (a httpAPI) receive(ctx context.Context, mailbox string, most int) (messages []Received, err error) {
	err = a.receiving.post(ctx, call{
		path:  "/v1/mailboxes/" + mailbox + "/receive?wait=20s&max=" + strconv.Itoa(most),
		write: func(b []byte) []byte { return b },
		read: func(answer []byte) (err error) {
			messages, err = readMessages(answer, `"handle":"`, `"body":"`)
			return err
		},
	})
	return messages, err
}

func (a httpAPI) ack(ctx context.Context, _ string, messages []Received) error {
	return a.receiving.post(ctx, call{path: "/v1/ack", contentType: jsonType, write: func(b []byte) []byte {
		return appendList(append(b, `{"handles":[`...), len(messages), func(b []byte, i int) []byte {
			return append(append(append(b, '"'), messages[i].(*sidecarMessage).handle...), '"')
		})
	}})
}

// sqsAPI is the sidecar's SQS API. The text of a message is its body in base64.
type sqsAPI struct {
	sending, receiving *caller
	sign               func(r *http.Request, body []byte)
}

// action posts an action on a queue. write appends the members after QueueUrl, and closes the object.
func (a sqsAPI) action(
	ctx context.Context, to *caller, name, queue string, write func([]byte) []byte, read func([]byte) error,
) error {
	return to.post(ctx, call{
		path: "/", contentType: "application/x-amz-json-1.0", read: read,
		write: func(b []byte) []byte {
			return write(fmt.Appendf(b, `{"QueueUrl":"%s/000000000000/%s",`, to.URL, queue))
		},
		sign: func(r *http.Request, body []byte) {
			r.Header.Set("X-Amz-Target", "AmazonSQS."+name)
			a.sign(r, body)
		},
	})
}

// batch posts a batch action whose n entries have one member besides their Id. value appends it.
func (a sqsAPI) batch(
	ctx context.Context, to *caller, name, queue string, n int, member string, value func(b []byte, i int) []byte,
) error {
	return a.action(ctx, to, name, queue, func(b []byte) []byte {
		return appendList(append(b, `"Entries":[`...), n, func(b []byte, i int) []byte {
			b = append(strconv.AppendInt(append(b, `{"Id":"`...), int64(i), 10), `","`...)
			return append(value(append(append(b, member...), `":"`...), i), `"}`...)
		})
	}, func(answer []byte) error {
		if bytes.Count(answer, []byte(`"Id":`)) != n || bytes.Contains(answer, []byte(`"SenderFault":`)) {
			return fmt.Errorf("%s did not succeed for all %d entries: %.1000q", name, n, answer)
		}
		return nil
	})
}

func (a sqsAPI) send(ctx context.Context, queue string, bodies [][]byte) error {
	text := func(b []byte, i int) []byte { return base64.StdEncoding.AppendEncode(b, bodies[i]) }
	if len(bodies) > 1 {
		return a.batch(ctx, a.sending, "SendMessageBatch", queue, len(bodies), "MessageBody", text)
	}
	return a.action(ctx, a.sending, "SendMessage", queue, func(b []byte) []byte {
		return append(text(append(b, `"MessageBody":"`...), 0), `"}`...)
	}, nil)
}

func (a sqsAPI) receive(ctx context.Context, queue string, most int) (messages []Received, err error) {
	err = a.action(ctx, a.receiving, "ReceiveMessage", queue, func(b []byte) []byte {
		return fmt.Appendf(b, `"MaxNumberOfMessages":%d,"WaitTimeSeconds":20}`, most)
	}, func(answer []byte) (err error) {
		messages, err = readMessages(answer, `"ReceiptHandle":"`, `"Body":"`)
		return err
	})
	return messages, err
}

func (a sqsAPI) ack(ctx context.Context, queue string, messages []Received) error {
	return a.batch(ctx, a.receiving, "DeleteMessageBatch", queue, len(messages), "ReceiptHandle",
		func(b []byte, i int) []byte { return append(b, messages[i].(*sidecarMessage).handle...) })
}
