package interop

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client"
)

// curl requests a path of the sidecar's HTTP API, which must succeed, and returns the answer.
func (s *sidecar) curl(t *testing.T, path string, args ...string) string {
	t.Helper()
	answer, err := output(patient(t), append([]string{
		"curl", "--silent", "--show-error", "--fail-with-body", "--oauth2-bearer", s.token, s.url + path,
	}, args...)...)
	check(t, err)
	return answer
}

type httpMessage struct {
	Handle, Sender string
	Body           []byte
	BodyURL        string `json:"body_url"`
	Headers        map[string]string
}

// curlReceive returns the next message of the mailbox curl.inbox.
func (s *sidecar) curlReceive(t *testing.T) httpMessage {
	t.Helper()
	var list struct{ Items []httpMessage }
	eventually(t, "a message has arrived", func() bool {
		answer := s.curl(t, "/v1/mailboxes/curl.inbox/receive?wait=10s&max=1&lease=1h", "-X", "POST")
		check(t, json.Unmarshal([]byte(answer), &list))
		return len(list.Items) > 0
	})
	return list.Items[0]
}

func TestCurl(t *testing.T) {
	t.Parallel()
	ctx, s := patient(t), startService(t, "curl")
	ack := func(m httpMessage) { s.curl(t, "/v1/ack", "--json", `{"handles":["`+m.Handle+`"]}`) }
	s.curl(t, "/v1/mailboxes/curl.inbox", "-X", "PUT", "--json", `{"settings":{"opens":"large"}}`)

	s.curl(t, "/v1/mailboxes/go.curl/messages", "-H", "Sealmq-Header: lang=curl", "--data-binary", greeting)
	converse(ctx, t, "curl")
	first, second := s.curlReceive(t), s.curlReceive(t)
	equal(t, "the first body", string(first.Body), greeting)
	equal(t, "the sender", first.Sender, "go")
	equal(t, "the header lang", first.Headers["lang"], "go")
	equal(t, "the second body", s.curl(t, "/v1/messages/"+second.Handle+"/body"), blob)
	ack(first)
	ack(second)

	// Before it uploads a large file, curl sends "Expect: 100-continue".
	large, file := make([]byte, 3<<20), filepath.Join(t.TempDir(), "large")
	rand.Read(large)
	check(t, os.WriteFile(file, large, 0o600))
	s.curl(t, "/v1/mailboxes/go.curl/messages", "-X", "POST", "--upload-file", file)
	body := receive(ctx, t, "go.curl").Open(ctx)
	defer body.Close()
	uploaded, err := io.ReadAll(body)
	check(t, err)
	equal(t, "the upload is intact", bytes.Equal(uploaded, large), true)

	_, err = shared.native.SendReader(ctx, "curl.inbox", bytes.NewReader(large), client.ReplyTo("go.curl"))
	check(t, err)
	request := s.curlReceive(t)
	equal(t, "the download is intact", s.curl(t, request.BodyURL) == string(large), true)
	s.curl(t, "/v1/messages/"+request.Handle+"/reply", "--data-binary", "thanks")
	equal(t, "the reply", string(receive(ctx, t, "go.curl").Body), "thanks")
	ack(request)
	drained(t, "curl.inbox")

	// curl has an implementation of SigV4 of its own.
	queues, err := output(ctx, "curl", "--silent", "--fail-with-body", "--aws-sigv4", "aws:amz:sealmq:sqs",
		"--user", s.name+":"+s.token, "-H", "X-Amz-Target: AmazonSQS.ListQueues",
		"-H", "Content-Type: application/x-amz-json-1.0", "--data", "{}", s.url+"/")
	check(t, err)
	if !strings.Contains(queues, `/inbox"`) {
		t.Errorf("ListQueues answered %s", queues)
	}
}
