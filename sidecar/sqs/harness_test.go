package sqs_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/sidecar/sidecartest"
	"github.com/sealmq/sealmq/sidecar/sqs/sigv4"
)

// obj is a JSON object.
type obj = map[string]any

// endpoint is a sidecar as an SQS client sees it. Its methods fail the test.
type endpoint struct {
	*sidecartest.Sidecar
	t *testing.T
}

func startSQS(t *testing.T, cluster *clienttest.Cluster, identity string, change ...func(*sidecar.Config)) *endpoint {
	return &endpoint{sidecartest.Start(t, cluster, identity, change...), t}
}

func withPrefix(prefix string) func(*sidecar.Config) {
	return func(c *sidecar.Config) { c.SQSPrefix = prefix }
}

// in returns the endpoint for a subtest.
func (s *endpoint) in(t *testing.T) *endpoint { return &endpoint{s.Sidecar, t} }

// request returns a signed request.
func (s *endpoint) request(ctx context.Context, action string, body []byte) *http.Request {
	r, _ := http.NewRequestWithContext(ctx, "POST", s.URL+"/", bytes.NewReader(body))
	r.Header.Set("Content-Type", "application/x-amz-json-1.0")
	r.Header.Set("X-Amz-Target", "AmazonSQS."+action)
	s.sign(r, body)
	return r
}

func (s *endpoint) sign(r *http.Request, body []byte) {
	sigv4.Sign(r, body, sigv4.Credentials{AccessKey: s.Name, Secret: s.Token}, "sealmq", time.Now())
}

type answer struct {
	status int
	header http.Header
	body   []byte
}

// failure returns the class and the message of an error in the JSON protocol.
func (a answer) failure() (class, message string) {
	var e struct {
		Type    string `json:"__type"`
		Message string
	}
	json.Unmarshal(a.body, &e)
	return strings.TrimPrefix(e.Type, "com.amazonaws.sqs#"), e.Message
}

func (s *endpoint) do(r *http.Request) answer {
	s.t.Helper()
	response, err := s.HTTP.Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	return s.read(response)
}

func (s *endpoint) read(response *http.Response) answer {
	s.t.Helper()
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.Header.Get("X-Amzn-Requestid") == "" {
		s.t.Fatalf("the answer is incomplete, or has no request ID: %v, %s", err, body)
	}
	return answer{response.StatusCode, response.Header, body}
}

func (s *endpoint) call(action string, in any) answer {
	s.t.Helper()
	body, err := json.Marshal(in)
	if err != nil {
		s.t.Fatal(err)
	}
	return s.do(s.request(s.t.Context(), action, body))
}

// into calls an action that must succeed, and decodes its output.
func (s *endpoint) into(out any, action string, in any) {
	s.t.Helper()
	a := s.call(action, in)
	if a.status != http.StatusOK || a.header.Get("Content-Type") != "application/x-amz-json-1.0" ||
		json.Unmarshal(a.body, out) != nil {
		s.t.Fatalf("%s: status %d: %.1000s", action, a.status, a.body)
	}
}

func (s *endpoint) ok(action string, in any) (out obj) {
	s.t.Helper()
	s.into(&out, action, in)
	return out
}

// fails calls an action that must fail with an error of the class, and returns the error's message.
func (s *endpoint) fails(class, action string, in any) string {
	s.t.Helper()
	return s.refused(class, s.call(action, in))
}

func (s *endpoint) refused(class string, a answer) string {
	s.t.Helper()
	got, message := a.failure()
	fault := ";Sender"
	if a.status >= 500 {
		fault = ";Receiver"
	}
	code := a.header.Get("X-Amzn-Query-Error")
	if a.status < 400 || got != class || message == "" || !strings.HasSuffix(code, fault) {
		s.t.Errorf("got status %d and %.1000s, want %s", a.status, a.body, class)
	}
	return message
}

// pairs turns name, value, name, value... into a map.
func pairs(list ...string) map[string]string {
	m := map[string]string{}
	for i := 0; i < len(list); i += 2 {
		m[list[i]] = list[i+1]
	}
	return m
}

// create creates a queue and returns its URL. The attributes are pairs of name and value.
func (s *endpoint) create(name string, attributes ...string) string {
	s.t.Helper()
	return s.ok("CreateQueue", obj{"QueueName": name, "Attributes": pairs(attributes...)})["QueueUrl"].(string)
}

func (s *endpoint) set(url string, attributes ...string) {
	s.t.Helper()
	s.ok("SetQueueAttributes", obj{"QueueUrl": url, "Attributes": pairs(attributes...)})
}

func (s *endpoint) attributes(url string, names ...string) map[string]string {
	s.t.Helper()
	var out struct{ Attributes map[string]string }
	s.into(&out, "GetQueueAttributes", obj{"QueueUrl": url, "AttributeNames": names})
	return out.Attributes
}

// has checks attributes of a queue, given as pairs of name and value. An empty value stands for a missing attribute.
func (s *endpoint) has(url string, attributes ...string) {
	s.t.Helper()
	all := s.attributes(url, "All")
	for name, want := range pairs(attributes...) {
		if got, ok := all[name]; got != want || ok != (want != "") {
			s.t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

// redriveTo returns a RedrivePolicy.
func redriveTo(queue, maxReceiveCount string) string {
	return `{"deadLetterTargetArn":"arn:aws:sqs:sealmq:000000000000:` + queue + `","maxReceiveCount":` +
		maxReceiveCount + `}`
}
