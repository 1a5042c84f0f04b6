package rest_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/sidecar/sidecartest"
)

// A service calls its sidecar. The transport checks every answer against the OpenAPI file.
type service struct {
	*sidecartest.Sidecar
	t *testing.T
}

func start(t *testing.T, cluster *clienttest.Cluster, name string, change ...func(*sidecar.Config)) service {
	return service{sidecartest.Start(t, cluster, name, change...), t}
}

// A document has the fields of all answers that the tests look at.
type document struct {
	Status              int
	Code, Detail, Hint  string
	Outcome             string
	Retryable           bool
	Error               *document
	Items, Skipped      []document
	Result              string
	Signed              bool
	Failed              int
	OK, Duplicate       bool
	Empty, Next, State  string
	Kind, Name, Worker  string
	Cursor              string
	More, Overdue       bool
	Message             *document
	Messages, Missing   int
	Removed, Ignored    int
	Mailbox, Handle, ID string
	Seq, Sender, Trust  string
	Attempt, Failures   int
	Attempts, Pieces    int
	Ready, Leased, Dead int
	Delayed             int
	Body                []byte
	Headers, Settings   map[string]string
	Priority            string
	Correlation         string
	BodyBytes           int    `json:"body_bytes"`
	ResumedBytes        int    `json:"resumed_bytes"`
	BodyURL             string `json:"body_url"`
	ContentType         string `json:"content_type"`
	ReplyTo             string `json:"reply_to"`
	Differs             bool
	InboxKey            string    `json:"inbox_key"`
	StepOrigin          string    `json:"step_origin"`
	LastTry             bool      `json:"last_try"`
	DueAt               time.Time `json:"due_at"`
	LeaseEndsAt         time.Time `json:"lease_ends_at"`

	LastError struct{ Text string } `json:"last_error"`

	header http.Header
	text   string
}

var asJSON = []string{"Content-Type", "application/json"}

// call makes a request such as "POST /v1/ack", and fails the test unless the answer has the status.
func (s service) call(status int, request, body string, header ...string) document {
	s.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	answer, content := s.Do(method, path, strings.NewReader(body), header...)
	return decode(s.t, status, request, answer, content)
}

func decode(t *testing.T, status int, request string, answer *http.Response, content []byte) document {
	t.Helper()
	if answer.StatusCode != status {
		t.Fatalf("%s: got %d, want %d: %.500s", request, answer.StatusCode, status, content)
	}
	d := document{header: answer.Header, text: string(content)}
	if strings.HasSuffix(answer.Header.Get("Content-Type"), "json") {
		if err := json.Unmarshal(content, &d); err != nil {
			t.Fatalf("%s: %v", request, err)
		}
	}
	return d
}

// create creates a mailbox. settings are the members of a JSON object.
func (s service) create(mailbox, settings string) {
	s.t.Helper()
	s.call(201, "PUT /v1/mailboxes/"+mailbox, `{"settings":{`+settings+`}}`, asJSON...)
}

func (s service) send(mailbox, body string, header ...string) document {
	s.t.Helper()
	return s.call(200, "POST /v1/mailboxes/"+mailbox+"/messages", body, header...)
}

func (s service) show(mailbox string) document {
	s.t.Helper()
	return s.call(200, "GET /v1/mailboxes/"+mailbox, "")
}

// receive returns the n messages that a mailbox must have ready. Big messages take several requests.
func (s service) receive(mailbox string, n int) (all []document) {
	s.t.Helper()
	for more := true; more; {
		d := s.call(200, fmt.Sprintf("POST /v1/mailboxes/%s/receive?max=100&lease=1h&wait=%dm", mailbox, min(n, 1)), "")
		all = append(all, d.Items...)
		more = len(all) < n && len(d.Items) > 0
	}
	if len(all) != n {
		s.t.Fatalf("%s: got %.40q, want %d messages", mailbox, bodies(all), n)
	}
	return all
}

// settle calls ack, nack or extend. options are further members of the JSON object, each after a comma.
func (s service) settle(status int, verb, options string, messages ...document) document {
	s.t.Helper()
	var handles []string
	for _, m := range messages {
		handles = append(handles, m.Handle)
	}
	list, _ := json.Marshal(handles)
	return s.call(status, "POST /v1/"+verb, fmt.Sprintf(`{"handles":%s%s}`, list, options), asJSON...)
}

// equal compares values by their text.
func equal(t *testing.T, what string, got, want any) {
	t.Helper()
	if g, w := fmt.Sprint(got), fmt.Sprint(want); g != w {
		t.Errorf("%s: got %.300s, want %.300s", what, g, w)
	}
}

func list(values ...any) []any { return values }

func bodies(messages []document) (all []string) {
	for _, m := range messages {
		all = append(all, string(m.Body))
	}
	return all
}

// says checks the code of a problem, and that its detail or hint has each of the phrases.
func says(t *testing.T, p document, code string, phrases ...string) {
	t.Helper()
	equal(t, "the code of "+p.text, p.Code, code)
	for _, phrase := range phrases {
		if !strings.Contains(p.Detail+"\n"+p.Hint, phrase) {
			t.Errorf("the problem does not say %q: %s %s", phrase, p.Detail, p.Hint)
		}
	}
}

func mustSend(t *testing.T, c *client.Client, mailbox, body string, opts ...client.SendOption) client.Sent {
	t.Helper()
	sent, err := c.Send(t.Context(), mailbox, []byte(body), opts...)
	if err != nil {
		t.Fatal(err)
	}
	return sent
}

func mustReceive(t *testing.T, c *client.Client, mailbox string) *client.Message {
	t.Helper()
	messages, err := c.Receive(t.Context(), mailbox, client.Wait(time.Minute), client.Large())
	if err != nil || len(messages) != 1 {
		t.Fatalf("%s: got %d messages, %v", mailbox, len(messages), err)
	}
	return messages[0]
}

// A fixture is a cluster with two services that use sidecars, and one that uses the Go client.
type fixture struct {
	cluster       *clienttest.Cluster
	shop, billing service
	native        *client.Client
}

// run runs tests one after another on one fixture, because starting it is most of their cost.
func run(t *testing.T, tests map[string]func(*testing.T, fixture)) {
	t.Parallel()
	cluster := clienttest.Start(t)
	shop, billing := sidecartest.Start(t, cluster, "shop"), sidecartest.Start(t, cluster, "billing")
	native := cluster.Client("native")
	for _, name := range slices.Sorted(maps.Keys(tests)) {
		t.Run(name, func(t *testing.T) {
			tests[name](t, fixture{cluster, service{shop, t}, service{billing, t}, native})
		})
	}
}

// operations returns the routes of the OpenAPI file that the sidecar serves, such as "POST /v1/ack".
func operations(t *testing.T, s service) (all []string) {
	var file struct{ Paths map[string]map[string]any }
	if err := json.Unmarshal([]byte(s.call(200, "GET /v1/openapi.json", "").text), &file); err != nil {
		t.Fatal(err)
	}
	for path, methods := range file.Paths {
		for method := range methods {
			all = append(all, strings.ToUpper(method)+" "+path)
		}
	}
	if len(all) == 0 {
		t.Fatal("the OpenAPI file has no routes")
	}
	return all
}
