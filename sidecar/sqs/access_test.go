package sqs_test

import (
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/sys/ingress"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/sidecar/sqs"
	"github.com/sealmq/sealmq/sidecar/sqs/sigv4"
)

const limitedToken = "limited/token+0123456789"

func writeToken(t *testing.T, file, token string) string {
	if err := os.WriteFile(file, []byte(token+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// rest checks the status of a request to the HTTP API, which is given as a method and a path.
func (s *endpoint) rest(want int, request, document string) {
	s.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	var body io.Reader
	if document != "" {
		body = strings.NewReader(document)
	}
	if a, text := s.Do(method, path, body, "Content-Type", "application/json"); a.StatusCode != want {
		s.t.Errorf("%s %s: got status %d, want %d: %s", request, document, a.StatusCode, want, text)
	}
}

func TestURLToken(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		file := writeToken(t, filepath.Join(t.TempDir(), "token"), limitedToken)
		s := w.sidecar("shop", func(c *sidecar.Config) { c.SQSURLTokenFile = file })
		path := "/sqs-token/" + url.PathEscape(limitedToken)
		create := func(s *endpoint, path string) answer {
			body := []byte(`{"QueueName":"jobs"}`)
			r := s.request(t.Context(), "CreateQueue", body)
			r.URL, _ = url.Parse(s.URL + path)
			r.Header.Set("X-Amz-Security-Token", "amazon-session")
			sigv4.Sign(r, body, sigv4.Credentials{AccessKey: "amazon-key", Secret: "x"}, "eu-west-1", time.Time{})
			return s.do(r)
		}
		queue := s.URL + path + "/000000000000/jobs"
		if a := create(s, path); !strings.Contains(string(a.body), queue) {
			t.Fatalf("status %d: %s", a.status, a.body)
		}
		s.answersXML(s.do(formRequest(queue, form("SendMessage", "MessageBody", "a"))), 200, "<MessageId>")
		s.answersXML(s.do(formRequest(s.URL+path, form("PurgeQueue"))), 400, "MissingParameter")
		for _, wrong := range []string{"/", "/sqs-token/", path + "x", "/sqs-token/" + s.Token} {
			s.refused("InvalidClientTokenId", create(s, wrong))
		}
		w.refused("InvalidClientTokenId", create(w.endpoint, path))

		image, _ := http.NewRequest("GET", queue+"?Action=PurgeQueue", nil)
		posted := formRequest(queue, form("PurgeQueue"))
		posted.Header.Set("Origin", "null")
		for _, fromPage := range []*http.Request{image, posted} {
			s.answersXML(s.do(fromPage), 403, "AccessDenied")
		}
		s.drain("a", "jobs")

		_, metrics := s.Do("GET", "/metrics", nil)
		s.Token = limitedToken
		s.rest(401, "GET /v1/mailboxes/jobs", "")
		s.fails("SignatureDoesNotMatch", "ListQueues", obj{})

		writeToken(t, file, "another-token-0123456789")
		time.Sleep(time.Second)
		s.refused("InvalidClientTokenId", create(s, path))
		os.Remove(file)
		time.Sleep(time.Second)
		s.refused("ServiceUnavailable", create(s, path))
		s.rest(503, "GET /readyz", "")
		if all := s.Log() + w.Log() + string(metrics); strings.Contains(all, "+0123456789") ||
			strings.Contains(all, "amazon-") {
			t.Errorf("a secret is reported: %s", all)
		}
	})
}

func TestPlainURLsKeepTheTokenOutOfMessages(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const token = "url-token-0123456789"
		start := func(plain bool) (s *endpoint, address string) {
			s = w.sidecar("shop", func(c *sidecar.Config) { c.SQSURLTokens, c.SQSPlainURLs = []string{token}, plain })
			return s, s.URL + "/sqs-token/" + token
		}
		s, address := start(true)
		w.create("dead")
		w.create("jobs", "RedrivePolicy", redriveTo("dead", "1"))
		queue := s.URL + "/000000000000/jobs"
		for _, request := range [][]string{
			{"CreateQueue", "QueueName", "jobs"}, {"GetQueueUrl", "QueueName", "jobs"}, {"ListQueues"},
			{"ListDeadLetterSourceQueues", "QueueUrl", "dead"},
		} {
			a := s.do(formRequest(address, form(request[0], request[1:]...)))
			if s.answersXML(a, 200, ">"+queue+"<"); strings.Contains(string(a.body), token) {
				t.Errorf("the answer has the token: %s", a.body)
			}
		}
		replyTo := func(url string) string {
			return form("SendMessage", "QueueUrl", queue, "MessageBody", "a", "MessageAttribute.1.Name", "ReplyTo",
				"MessageAttribute.1.Value.DataType", "String", "MessageAttribute.1.Value.StringValue", url)
		}
		s.answersXML(s.do(formRequest(address, replyTo(queue))), 200, "<MessageId>")
		astray := formRequest(queue, replyTo(queue))
		sigv4.Sign(astray, nil, sigv4.Credentials{AccessKey: "unused", Secret: "unused"}, "sealmq", time.Now())
		s.answersXML(s.do(astray), 403, "--sqs-plain-urls")
		for _, leak := range []string{
			replyTo(address + "/000000000000/jobs"), form("SendMessage", "QueueUrl", queue, "MessageBody", address),
		} {
			s.answersXML(s.do(formRequest(address, leak)), 400, "contains the token")
		}
		w.holds("jobs", 1)

		usual, address := start(false)
		usual.answersXML(usual.do(formRequest(address, replyTo(address))), 400, "--sqs-plain-urls")
		w.holds("jobs", 1)
		if log := usual.Log() + s.Log(); strings.Contains(log, token) {
			t.Errorf("the log is: %s", log)
		}
	})
}

func TestURLTokenIsRefusedInEveryPartOfAMessage(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const next = "NEXT/TOKEN-0123456789"
		for _, token := range []string{"URL-TOKEN-0123456789", "URL/TOKEN+0123456789"} {
			s := w.sidecar("shop", func(c *sidecar.Config) { c.SQSURLTokens = []string{token, next} })
			address, queue := sqs.EndpointFor(s.URL, token), w.create("jobs")
			attribute := func(list, name, kind, value string) []string {
				return []string{"MessageBody", "a", list + ".1.Name", name, list + ".1.Value.DataType", kind,
					list + ".1.Value.StringValue", value}
			}
			for _, leak := range [][]string{
				{"MessageBody", token},
				{"MessageBody", sqs.EndpointFor(s.URL, next)},
				{"MessageBody", strings.ReplaceAll(address+" ", "/", `\/`)},
				{"MessageBody", strings.ReplaceAll(token, "/", `\/`)},
				{"MessageBody", url.QueryEscape(address)},
				{"MessageBody", url.QueryEscape(token)},
				{"MessageBody", "a", "MessageGroupId", address},
				{"MessageBody", "a", "MessageDeduplicationId", address},
				attribute("MessageAttribute", token, "String", "a"),
				attribute("MessageAttribute", "a", "String."+token, "a"),
				attribute("MessageSystemAttribute", "AWSTraceHeader", "String", token),
			} {
				a := s.do(formRequest(address, form("SendMessage", append(leak, "QueueUrl", queue)...)))
				s.answersXML(a, 400, "contains the token")
			}
			traced := formRequest(address, form("SendMessage", "QueueUrl", queue, "MessageBody", "a"))
			traced.Header.Set("X-Amzn-Trace-Id", token)
			s.answersXML(s.do(traced), 400, "contains the token")
			s.fails("InvalidParameterValue", "SendMessage", with(queue, "MessageBody", address)) // It is signed.
			w.holds("jobs", 0)
		}
	})
}

func TestErrorsHideTheURLToken(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const token = "URL-TOKEN-0123456789"
		s := w.sidecar("shop", func(c *sidecar.Config) { c.SQSURLTokens = []string{token} })
		address, queue := sqs.EndpointFor(s.URL, token), w.create("jobs")
		const attribute = "SendMessageBatchRequestEntry.1.MessageAttribute.1."
		for _, request := range [][]string{
			{"GetQueueUrl", "QueueName", address + "/000000000000/jobs"},
			{"GetQueueUrl", "QueueName", strings.Repeat("x", 75) + "/sqs-token/" + token}, // The error shortens this.
			{"GetQueueUrl", "QueueName", strings.Repeat("x", 82) + token},
			{"CreateQueue", "QueueName", address},
			{"SendMessage", "QueueUrl", address, "MessageBody", "a"},
			{"GetQueueAttributes", "QueueUrl", address + "/"},
			{"SendMessageBatch", "QueueUrl", queue, "SendMessageBatchRequestEntry.1.Id", "a",
				"SendMessageBatchRequestEntry.1.MessageBody", "a", attribute + "Name", token,
				attribute + "Value.DataType", "Unknown", attribute + "Value.StringValue", "a"},
		} {
			body := string(s.do(formRequest(address, form(request[0], request[1:]...))).body)
			if !strings.Contains(body, "<Code>") || strings.Contains(strings.ToUpper(body), token[:10]) {
				t.Errorf("%q: the answer is %s", request, body)
			}
		}
	})
}

func TestURLTokenNeedsLoopback(t *testing.T) {
	proxies, _ := ingress.ParseRanges("127.0.0.1")
	for _, c := range []sidecar.Config{
		{Listen: ":0"}, {Listen: "127.0.0.1:0", Ingress: ingress.Policy{Proxies: proxies}},
	} {
		c.SQSURLTokenFile = "unread"
		if _, err := sidecar.Start(c); err == nil || !strings.Contains(err.Error(), "--sqs-url-token-file needs") {
			t.Errorf("%s: got %v", c.Listen, err)
		}
	}
}

// pipeline starts a sidecar of shop, and uses its deployment token.
func (w *world) pipeline(changes ...func(*sidecar.Config)) *endpoint {
	file := writeToken(w.t, filepath.Join(w.t.TempDir(), "token"), limitedToken)
	s := w.sidecar("shop", append(changes, func(c *sidecar.Config) { c.DeployTokenFile = file })...)
	s.Token = limitedToken
	return s
}

func TestDeployTokenTouchesNoMessage(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ci := w.pipeline()
		ci.create("dead")
		ci.create("jobs", "RedrivePolicy", redriveTo("dead", "3"))
		ci.set("jobs", "MessageRetentionPeriod", "600")
		ci.has("jobs", "MessageRetentionPeriod", "600")
		ci.ok("TagQueue", with("jobs", "Tags", pairs("a", "b")))
		ci.rest(200, "GET /v1/mailboxes/jobs", "")
		w.send("jobs", "a")
		for _, action := range []string{"SendMessage", "SendMessageBatch", "ReceiveMessage", "DeleteMessage",
			"DeleteMessageBatch", "ChangeMessageVisibility", "ChangeMessageVisibilityBatch", "PurgeQueue",
			"StartMessageMoveTask", "CancelMessageMoveTask", "ListMessageMoveTasks"} {
			ci.fails("AccessDenied", action, with("jobs"))
			ci.answersXML(ci.query(ci.URL, form(action, "QueueUrl", "jobs")), 403, "AccessDenied")
		}
		for _, request := range []string{"POST /v1/mailboxes/jobs/messages", "POST /v1/mailboxes/jobs/batch",
			"POST /v1/topics/jobs/messages", "POST /v1/mailboxes/jobs/receive", "POST /v1/ack", "POST /v1/nack",
			"POST /v1/extend", "POST /v1/messages/h/reply", "GET /v1/messages/h/body", "GET /metrics",
			"GET /v1/mailboxes/jobs/messages", "GET /v1/mailboxes/jobs/messages/1/body"} {
			ci.rest(403, request, "")
		}
		w.drain("a", "jobs")
		ci.ok("DeleteQueue", with("jobs"))
	})
}

func TestDeployTokenKeepsSecurityChoices(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ci := w.pipeline()
		ci.rest(201, "PUT /v1/mailboxes/dead", `{"settings":{"ttl":"6d","failures":"3"}}`)
		ci.rest(403, "PUT /v1/mailboxes/new", `{"signed":true}`)
		for _, choice := range []string{`"keys":"local"`, `"opens":"large"`, `"keep":"1h"`, `"receipts":"signed"`,
			`"audit":"access"`, `"keys-last":"ttl"`} {
			ci.rest(403, "PUT /v1/mailboxes/dead", `{"settings":{`+choice+`}}`)
			ci.rest(403, "PUT /v1/mailboxes/new", `{"settings":{`+choice+`}}`)
		}
		for name, document := range map[string]string{"signed": `{"signed":true}`,
			"local": `{"settings":{"keys":"local"}}`, "receipts": `{"settings":{"receipts":"signed"}}`} {
			w.rest(201, "PUT /v1/mailboxes/"+name, document)
			ci.rest(200, "PUT /v1/mailboxes/"+name, document)
			ci.fails("AccessDenied", "DeleteQueue", with(name))

			// With this setting, the mailbox looks like a queue whose creation was interrupted.
			ci.rest(200, "PUT /v1/mailboxes/"+name, `{"settings":{"failures":"1000000"}}`)
			ci.create("failed")
			policy := pairs("RedrivePolicy", redriveTo("failed", "1"))
			ci.fails("AccessDenied", "CreateQueue", obj{"QueueName": name, "Attributes": policy})
			ci.fails("AccessDenied", "SetQueueAttributes", with(name, "Attributes", policy))
			w.ok("SetQueueAttributes", with(name, "Attributes", policy))
			ci.ok("SetQueueAttributes", with(name, "Attributes", policy))
		}
		ci.rest(403, "PUT /v1/mailboxes/local", `{"settings":{"keys":"cluster"}}`)
	})
}

// A deployment token can repeat only the present value of keys-last.
func TestDeployTokenChoosesNoYear(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ci := w.pipeline()
		ci.create("ci-sqs")
		ci.rest(201, "PUT /v1/mailboxes/ci-http", `{}`)
		w.create("own-sqs")
		w.rest(201, "PUT /v1/mailboxes/own-http", `{}`)
		for box, want := range map[string]string{"ci-sqs": "30d", "ci-http": "30d", "own-sqs": "1y", "own-http": "1y"} {
			ci.rest(200, "PUT /v1/mailboxes/"+box, `{}`)
			w.rest(200, "PUT /v1/mailboxes/"+box, `{}`)
			ci.rest(200, "PUT /v1/mailboxes/"+box, `{"settings":{"keys-last":"`+want+`"}}`)
		}
	})
}

func TestDeployTokenExtendsNoKeys(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ci := w.pipeline(func(c *sidecar.Config) { c.SQSKeepOpen = true })
		w.rest(201, "PUT /v1/mailboxes/letters", `{"settings":{"ttl":"40d","keys-last":"ttl"}}`)
		ci.rest(200, "PUT /v1/mailboxes/letters", `{"settings":{"ttl":"40d","keys-last":"ttl"}}`)
		ci.rest(403, "PUT /v1/mailboxes/letters", `{"settings":{"ttl":"390d"}}`)
		ci.rest(200, "PUT /v1/mailboxes/letters", `{"settings":{"ttl":"35d"}}`)

		// These queues would get keys-last=1y if the pipeline created them again.
		w.sidecar("shop", func(c *sidecar.Config) { c.SQSShortKeys = true }).create("short")
		ci.fails("AccessDenied", "DeleteQueue", with("short"))
		ci.fails("AccessDenied", "DeleteQueue", with("letters"))
		ci.create("open")
		ci.set("short", "RedrivePolicy", redriveTo("open", "3"))
		ci.ok("DeleteQueue", with("open"))
	})
}
