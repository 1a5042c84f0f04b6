package sqs_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/sidecar"
)

const inboxKey = "sqs:inbox-key"

func withInboxKeys(c *sidecar.Config) { c.SQSInboxKeys = true }

func TestTheInboxKeyComesOnlyOnRequest(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, flagged := w.create("jobs", "VisibilityTimeout", "0"), w.sidecar("shop", withInboxKeys)
		w.post("producer", "jobs", "1", client.InboxToken([16]byte{1}), client.Header(inboxKey, "forged"))
		const want = "jobs producer t-01000000000000000000000000000000"
		for _, c := range []struct {
			at          *endpoint
			names, want string
		}{
			{w.endpoint, "All", ""}, {w.endpoint, ".*", ""}, {w.endpoint, "", ""},
			{w.endpoint, inboxKey, want}, {w.endpoint, "All " + inboxKey, want},
			{flagged, "All", want}, {flagged, inboxKey, want}, {flagged, "other", ""}, {flagged, "", ""},
		} {
			m := c.at.expect("1", url, "MessageAttributeNames", strings.Fields(c.names))[0]
			if got := m.MessageAttributes[inboxKey].StringValue; got != c.want {
				t.Errorf("%q with the flag %t: got %q", c.names, c.at == flagged, got)
			}
		}
		w.answersXML(w.query(w.URL, form("ReceiveMessage", "QueueUrl", url, "MessageAttributeName.1", inboxKey)),
			200, want)
		if got := w.take("jobs").InboxKey(); got != want {
			t.Errorf("the Go client has the key %q", got)
		}
	})
}

func TestAForwardedMessageHasItsOwnInboxKey(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s, producer := w.sidecar("shop", withInboxKeys), w.sidecar("producer")
		url, full := s.create("jobs", "MaximumMessageSize", "1024"), valueMap{}
		for i := range 10 {
			full[fmt.Sprint(i)] = str("x")
		}
		body := strings.Repeat("b", 1024-10*len("0Stringx"))
		s.send(url, body, "MessageAttributes", full)
		first := s.drain(body, url)[0].MessageAttributes
		producer.send(url, body, "MessageAttributes", first)
		second := s.drain(body, url)[0].MessageAttributes
		if len(second) != 11 || !strings.HasPrefix(first[inboxKey].StringValue, "jobs shop ") ||
			!strings.HasPrefix(second[inboxKey].StringValue, "jobs producer ") {
			t.Errorf("%v was forwarded as %v", first, second)
		}
		producer.send(url, "1", "MessageAttributes", valueMap{inboxKey: first[inboxKey]})
		if m := w.take("jobs"); len(m.Headers) != 0 {
			t.Errorf("the message has the headers %v", m.Headers)
		}
	})
}

// An inbox would otherwise skip new work that has the body of earlier work.
func TestAReusedDeduplicationIDGivesANewInboxKey(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s, keys := w.sidecar("shop", withInboxKeys), map[string]bool{}
		url := s.create("jobs.fifo", "FifoQueue", "true")
		for range 2 {
			s.send(url, "1", grouped("g", "same")...)
			keys[s.drain("1", url)[0].MessageAttributes[inboxKey].StringValue] = true
			time.Sleep(6 * time.Minute)
		}
		if len(keys) != 2 {
			t.Errorf("the keys are %v", keys)
		}
	})
}

// The sends are those of an outbox's relay, which repeats a row with the same token.
func TestTheInboxKeyOutlastsARekeyAndARestore(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.sidecar("shop", withInboxKeys)
		url := s.create("jobs.fifo", "FifoQueue", "true")
		send := func() { w.post("producer", "jobs.fifo", "1", client.InboxToken([16]byte{1}), client.OrderKey("a")) }
		check := func(messages []received) {
			t.Helper()
			const want = "jobs.fifo producer t-01000000000000000000000000000000"
			if got := messages[0].MessageAttributes[inboxKey].StringValue; got != want {
				t.Errorf("the key is %q", got)
			}
		}
		w.cluster.Client("producer")
		restore := w.backUp()
		send()
		check(s.fail("1", url))
		check(s.drain("1", url))
		restore()
		send()
		check(s.fail("1", url))
		w.beginRekey()
		check(s.drain("1", url))
	})
}

func TestEveryMessageOfAFIFOQueueHasAGroup(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.sidecar("shop", withGroupBatches)
		url := s.create("jobs.fifo", "FifoQueue", "true")
		w.post("producer", "jobs.fifo", "a1", client.OrderKey("a"))
		w.post("producer", "jobs.fifo", "a2", client.OrderKey("a"), client.Header("sqs:group", "a"))
		for _, body := range []string{"b1", "b2", "c1"} {
			w.post("producer", "jobs.fifo", body, client.OrderKey(body[:1]))
		}
		w.post("producer", "jobs.fifo", "x")
		w.post("producer", "jobs.fifo", "y")
		groups := map[string][]received{}
		for _, m := range s.receive(url) {
			groups[m.Attributes["MessageGroupId"]] = append(groups[m.Attributes["MessageGroupId"]], m)
		}
		if len(groups) != 5 || groups[""] != nil || bodies(groups["a"]) != "a1 a2" {
			t.Errorf("the groups are %v", groups)
		}
		for _, group := range groups {
			if group[0].Body == "b1" && bodies(group) != "b1 b2" {
				t.Errorf("the group of b1 has %q", bodies(group))
			}
		}

		standard := s.create("jobs")
		w.post("producer", "jobs", "1", client.OrderKey("a"))
		s.carries(s.expect("1", standard)[0], "MessageGroupId", "")
	})
}
