package sqs_test

import (
	"fmt"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

// fail receives messages, and leaves them in the queue.
func (s *endpoint) fail(want, url string) []received {
	s.t.Helper()
	return s.expect(want, url, "VisibilityTimeout", 0)
}

func TestRedrive(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		last := w.create("last")
		dead := w.create("dead", "RedrivePolicy", redriveTo("last", "1"))
		url, producer := w.create("jobs", "RedrivePolicy", redriveTo("dead", "2")), w.sidecar("producer")
		producer.send(url, "plain")
		// These attributes leave no room in the headers for the message's origin.
		producer.send(url, "full", "MessageAttributes", valueMap{"a": str(strings.Repeat("v", 1000))})
		producer.send(url, "wrapped", "MessageAttributes", valueMap{"a": str(strings.Repeat("v", 2000))})
		w.post("producer", "jobs", "\xff", client.ContentType("a/b"), client.ReplyTo("producer.replies"),
			client.Correlation([]byte{1}), client.Header("sqs:sender", "bank"))
		const all = "plain full wrapped /w=="
		first := w.fail(all, url)
		w.fail(all, url)
		time.Sleep(time.Second)
		w.send(url, "healthy")
		w.remove(url, w.expect("healthy", url, "MaxNumberOfMessages", 1)...)
		w.holds("jobs", 0)

		check := func(got []received, source, count string) {
			t.Helper()
			for i, m := range got {
				w.carries(m, "SenderId", "producer", "SentTimestamp", first[i].Attributes["SentTimestamp"],
					"ApproximateReceiveCount", count,
					"DeadLetterQueueSourceArn", "arn:aws:sqs:sealmq:000000000000:"+source)
				if m.MessageID != first[i].MessageID ||
					!reflect.DeepEqual(m.MessageAttributes, first[i].MessageAttributes) {
					t.Errorf("the dead letter %+v differs from %+v", m, first[i])
				}
			}
		}
		check(w.fail(all, dead), "jobs", "3")
		w.fail("", dead)
		got := w.fail(all, last)
		check(got, "dead", "4")
		w.remove(last, got...)
		w.drain("", last)
		w.holds("last", 0)
	})
}

func TestRedriveKeepsTheOrderOfAGroup(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		dead := w.create("dead.fifo", "FifoQueue", "true")
		url := w.create("jobs.fifo", "FifoQueue", "true", "RedrivePolicy", redriveTo("dead.fifo", "1"))
		first := w.send(url, "1", grouped("g", "1")...)
		w.send(url, "2", grouped("g", "2")...)
		w.post("billing", "jobs.fifo", "3", client.OrderKey("g"))
		w.post("billing", "jobs.fifo", "4", client.OrderKey("g"))
		for _, want := range []string{"1", "2", "3", "4", ""} {
			w.fail(want, url)
		}
		got := w.fail("1 3", dead) // the sidecar cannot know the ordering key of the Go client's messages
		w.carries(got[0], "MessageGroupId", "g", "MessageDeduplicationId", first.MessageID)
		w.drain("1 3 2 4", dead)
	})
}

func TestMovedMessagesKeepTheirOwnGroups(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.sidecar("shop", withGroupBatches)
		dead := s.create("dead.fifo", "FifoQueue", "true")
		url := s.create("jobs.fifo", "FifoQueue", "true", "RedrivePolicy", redriveTo("dead.fifo", "1"))
		for body, group := range map[string]string{"a": "Ann Smith", "b": "Bob Jones", "l": strings.Repeat("l", 300)} {
			w.post("billing", "jobs.fifo", body, client.OrderKey(body), client.Header("sqs:group", group))
		}
		for _, body := range []string{"c1", "c2", "d"} {
			w.post("billing", "jobs.fifo", body, client.OrderKey(body[:1]))
		}
		w.post("billing", "jobs.fifo", "x")
		w.post("billing", "jobs.fifo", "y")
		groupsIn := func(at *endpoint, url string) map[string]string {
			groups := map[string]string{}
			for _, m := range at.receive(url, "VisibilityTimeout", 0) {
				groups[m.Body] = m.Attributes["MessageGroupId"]
			}
			return groups
		}
		want := groupsIn(s, url)
		check := func(url string) {
			t.Helper()
			if got := groupsIn(s, url); len(got) != 8 || !maps.Equal(got, want) {
				t.Errorf("%s has the groups %v, want %v", url, got, want)
			}
		}
		s.expect("", url)
		check(dead)
		// Without batches, a receive has the first message of each ordering key.
		if got := groupsIn(w.endpoint, dead); len(got) != 7 || got["c2"] != "" {
			t.Errorf("the ordering keys begin with %v", got)
		}
		s.ok("StartMessageMoveTask", obj{"SourceArn": arnOf("dead.fifo")})
		s.awaitTask("dead.fifo", "COMPLETED")
		check(url)
	})
}

func TestRedriveKeepsTheOrderOfAStrictMailbox(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		dead := w.create("dead.fifo", "FifoQueue", "true")
		url := w.create("jobs.fifo", "FifoQueue", "true", "RedrivePolicy", redriveTo("dead.fifo", "1"))
		w.configure("jobs.fifo", client.StrictOrderSetting(true))
		time.Sleep(2 * time.Second)
		w.post("billing", "jobs.fifo", "1")
		w.post("billing", "jobs.fifo", "2", client.OrderKey("k"))
		w.post("billing", "jobs.fifo", "3")
		for _, want := range []string{"1", "2", "3", ""} {
			w.fail(want, url)
		}
		for _, want := range []string{"1", "2", "3"} {
			w.remove(dead, w.expect(want, dead)...)
		}
	})
}

func TestRedriveLosesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		dead := w.create("dead")
		url := w.create("jobs", "RedrivePolicy", redriveTo("dead", "1"), "VisibilityTimeout", "5")
		overdue := func(body string) {
			t.Helper()
			w.send(url, body)
			w.fail(body, url)
		}

		// The sidecar stops between the send and the ack. The second copy of a wrapped message has another body,
		// because the wrapper has the receive count.
		w.send(url, "1")
		w.send(url, "wrapped", "MessageAttributes", valueMap{"a": str(strings.Repeat("v", 2000))})
		w.fail("1 wrapped", url)
		end := w.cluster.Inject(clienttest.Fault{On: clienttest.Ack, Code: client.CodeInternal})
		w.expect("", url)
		w.holds("jobs", 2)
		w.restart()
		end()
		time.Sleep(6 * time.Second)
		w.drain("", url)
		w.holds("jobs", 0)
		w.drain("1 wrapped", dead)

		// The outcome of the send is unknown.
		overdue("2")
		end = w.cluster.Inject(clienttest.Fault{On: clienttest.Send, LoseAnswer: true})
		w.fail("2", url)
		end()
		w.drain("", url)
		w.holds("dead", 1)

		// The dead-letter queue is full, and later has room.
		w.configure("dead", client.MaxMessagesSetting(1))
		overdue("3")
		w.fail("3", url)
		w.drain("2", dead)
		w.drain("", url)
		w.drain("3", dead)

		// The copy would be too large.
		huge := strings.Repeat("x", 1<<20)
		w.post("billing", "jobs", huge, client.Header("h", strings.Repeat("v", 1000)))
		w.fail(huge, url)
		w.drain(huge, url)

		// Another identity takes the name while the sidecar has the queue in its cache, and afterwards.
		overdue("4")
		stranger := w.cluster.Client("stranger")
		w.expect("", dead)
		if err := w.cluster.Client("shop").DeleteMailbox(t.Context(), "dead"); err != nil {
			t.Fatal(err)
		}
		if _, err := stranger.CreateMailbox(t.Context(), "dead"); err != nil {
			t.Fatal(err)
		}
		w.fail("4", url)
		time.Sleep(2 * time.Second)
		w.fail("4", url)
		w.holds("dead", 0)

		// The dead-letter queue is missing.
		if err := stranger.DeleteMailbox(t.Context(), "dead"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		w.drain("4", url)
		if log := w.Log(); !strings.Contains(log, "could not be moved") || strings.Contains(log, "jobs") {
			t.Errorf("the log must have a warning, and no mailbox name: %s", log)
		}
	})
}

func TestRedriveOfAMalformedWrapper(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		dead := w.create("dead")
		url := w.create("jobs", "RedrivePolicy", redriveTo("dead", "1"))
		const wrapper = "application/vnd.sealmq.sqs"
		w.post("billing", "jobs", "garbage", client.ContentType(wrapper))
		w.expect("", url)
		time.Sleep(61 * time.Second)
		w.expect("", url)
		m := w.drain("garbage", dead)[0]
		if w.carries(m, "SenderId", "billing"); m.MessageAttributes["sealmq.content-type"].StringValue != wrapper {
			t.Errorf("the dead letter is %+v", m)
		}
	})
}

// A short poll does not stop at messages that it has only moved, but it ends however many of them there are.
func TestRedriveOfABacklog(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.create("dead")
		url := w.create("jobs", "RedrivePolicy", redriveTo("dead", "1"))
		for i := range 12 {
			w.send(url, fmt.Sprint(i))
			w.expect(fmt.Sprint(i), url)
		}
		time.Sleep(31 * time.Second)
		w.expect("", url, "MaxNumberOfMessages", 1)
		w.holds("dead", 10)
		w.expect("", url)
		w.holds("dead", 12)
	})
}
