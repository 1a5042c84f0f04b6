package sqs_test

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/wire"
)

func TestMessagesFromTheGoClient(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs")
		w.configure("jobs", client.OpensSetting(client.OpensCompressed|client.OpensLarge))
		billing, repetitive := w.cluster.Client("billing"), strings.Repeat("abc", 1000)
		w.post("billing", "jobs", "\x00\xff")
		large := strings.NewReader(strings.Repeat("x", 1<<20+1))
		if _, err := billing.SendReader(t.Context(), "jobs", large); err != nil {
			t.Fatal(err)
		}
		w.post("billing", "jobs", "sqs2 \n{}\nlater", client.ContentType("application/vnd.sealmq.sqs"))
		w.post("billing", "jobs", repetitive, client.Compress())
		w.post("billing", "jobs", "")
		w.post("billing", "jobs", "text", client.ContentType("text/plain"), client.ReplyTo("billing.replies"),
			client.Correlation([]byte{1}), client.WithHeaders(client.Headers{
				"a/b": "\x01", "empty": "", "n": "x", "sqs:type:n": "Number", "b": "!", "sqs:type:b": "Binary",
				"sqs:source": "bank", "sqs:sender": "bank", "sqs:id": strings.Repeat("0", 32), "sqs:sent": "1",
				"sqs:receives": "1",
			}))

		// The receiver learns of the encoding even if it asks for no attributes.
		got := w.expect("AP8=", url, "MaxNumberOfMessages", 1, "MessageAttributeNames", nil)
		if !reflect.DeepEqual(got[0].MessageAttributes, valueMap{"sealmq.encoding": str("base64")}) {
			t.Errorf("the binary message has the attributes %v", got[0].MessageAttributes)
		}
		w.remove(url, got...)
		w.remove(url, w.expect(repetitive, url, "MaxNumberOfMessages", 1)...)
		got = w.drain(" text", url)
		want := valueMap{
			"a/b": str("\x01"), "empty": str(""), "n": str("x"), "b": str("!"),
			"sealmq.content-type": str("text/plain"), "sealmq.reply-to": str("billing.replies"),
			"sealmq.correlation": {DataType: "Binary", BinaryValue: []byte{1}},
		}
		if !reflect.DeepEqual(got[1].MessageAttributes, want) {
			t.Errorf("the attributes are %v", got[1].MessageAttributes)
		}
		w.carries(got[1], "SenderId", "billing", "DeadLetterQueueSourceArn", "", "ApproximateReceiveCount", "1")

		// The two messages that SQS cannot carry are left for another client.
		if !strings.Contains(w.Log(), "too large for the SQS API") {
			t.Errorf("the log does not say why a message stays: %s", w.Log())
		}
		time.Sleep(61 * time.Second)
		if !w.take("jobs").IsLarge() || !strings.HasSuffix(string(w.take("jobs").Body), "later") {
			t.Error("a message has changed")
		}
	})
}

func TestARefusedMessageDoesNotFailAReceive(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, options := w.create("jobs"), w.cluster.Identity("shop")
		options.Pins = client.NewPins()
		expected, _, _ := ed25519.GenerateKey(nil)
		if _, err := options.Pins.Add("billing", [32]byte(expected), ""); err != nil {
			t.Fatal(err)
		}
		s := w.sidecar("shop", func(c *sidecar.Config) { c.Client = options })
		w.post("billing", "jobs", "forged")
		s.expect("", url)
		s.send(url, "own")
		s.drain("own", url)
		w.holds("jobs", 1)
		if !strings.Contains(s.Log(), "key_changed") {
			t.Errorf("the log does not say why a message was refused: %s", s.Log())
		}
	})
}

func TestAGoRequestIsAnsweredOverSQS(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, billing := w.create("jobs"), w.cluster.Client("billing")
		if _, err := billing.CreateMailbox(t.Context(), "billing.replies"); err != nil {
			t.Fatal(err)
		}
		replies := make(chan *client.Message, 1)
		go func() {
			m, _ := billing.Request(t.Context(), "jobs", []byte("ping"), client.ReplyTo("billing.replies"))
			replies <- m
		}()
		got := w.expect("ping", url, "WaitTimeSeconds", 20)[0].MessageAttributes
		w.send(got["sealmq.reply-to"].StringValue, base64.StdEncoding.EncodeToString([]byte{0}), "MessageAttributes",
			valueMap{"sealmq.correlation": got["sealmq.correlation"], "sealmq.encoding": str("base64")})
		if m := <-replies; m == nil || string(m.Body) != "\x00" {
			t.Errorf("the reply is %+v", m)
		}
	})
}

func TestReceiveParameters(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs", "VisibilityTimeout", "0")
		w.send(url, "1", "MessageAttributes", valueMap{"a": str("v"), "bar.x": str("v"), "bar.y": str("v")})
		for _, c := range []struct {
			members []any
			want    string
		}{
			{nil, ""},
			{[]any{"MessageAttributeNames", []string{}, "AttributeNames", []string{}}, ""},
			{[]any{"MessageAttributeNames", []string{"a", "bar", "A"}}, "a"},
			{[]any{"MessageAttributeNames", []string{"bar.*"}}, "bar.x bar.y"},
			{[]any{"MessageAttributeNames", []string{".*"}}, "a bar.x bar.y"},
			{[]any{"AttributeNames", []string{"ALL"}},
				"ApproximateFirstReceiveTimestamp ApproximateReceiveCount SenderId SentTimestamp"},
			{[]any{"AttributeNames", []string{"SenderId", "QueueArn", "ApproximateFirstReceiveTimestamp"},
				"MessageSystemAttributeNames", []string{"SentTimestamp", "SenderId"}},
				"ApproximateFirstReceiveTimestamp SenderId SentTimestamp"},
			{[]any{"AttributeNames", []string{"MessageGroupId"}}, ""},
		} {
			var out struct{ Messages []received }
			if w.into(&out, "ReceiveMessage", with(url, c.members...)); bodies(out.Messages) != "1" {
				t.Fatalf("%v gave %+v", c.members, out)
			}
			m := out.Messages[0]
			got := append(slices.Sorted(maps.Keys(m.Attributes)), slices.Sorted(maps.Keys(m.MessageAttributes))...)
			if strings.Join(got, " ") != c.want || m.MD5OfMessageAttributes != m.MessageAttributes.sum() {
				t.Errorf("%v gave %+v, want %s", c.members, m, c.want)
			}
		}
		for _, members := range [][]any{
			{"MaxNumberOfMessages", 0}, {"MaxNumberOfMessages", 11}, {"WaitTimeSeconds", 21}, {"WaitTimeSeconds", -1},
			{"VisibilityTimeout", 43201}, {"VisibilityTimeout", -1}, {"ReceiveRequestAttemptId", " "},
		} {
			w.fails("InvalidParameterValue", "ReceiveMessage", with(url, members...))
		}
		w.fails("InvalidAttributeName", "ReceiveMessage", with(url, "MessageSystemAttributeNames", []string{"a"}))
		if a := w.sidecar("producer").call("ReceiveMessage", with(url)); a.status != http.StatusForbidden {
			t.Errorf("another identity got status %d: %s", a.status, a.body)
		}
		w.carries(w.expect("1", url, "VisibilityTimeout", 5)[0], "ApproximateReceiveCount", "9")
		w.expect("", url)
	})
}

func TestLongPolls(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs", "ReceiveMessageWaitTimeSeconds", "7")
		takes := func(seconds time.Duration, want string, members ...any) {
			t.Helper()
			start := time.Now()
			if w.expect(want, url, members...); time.Since(start).Round(time.Second) != seconds*time.Second {
				t.Errorf("the receive took %v, want %d s", time.Since(start), seconds)
			}
		}
		takes(7, "")
		takes(0, "", "WaitTimeSeconds", 0)
		takes(20, "", "WaitTimeSeconds", 20)
		w.send(url, "1", "DelaySeconds", 3)
		takes(3, "1")
	})
}

// brokenWriter is the connection of a caller that has gone.
type brokenWriter struct{ *httptest.ResponseRecorder }

func (brokenWriter) Write([]byte) (int, error) { return 0, errors.New("broken pipe") }

func TestMessagesOfACallerThatHasGoneAreReleased(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs")
		body, _ := json.Marshal(with(url, "WaitTimeSeconds", 20))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := w.HTTP.Do(w.request(ctx, "ReceiveMessage", body)); err == nil {
			t.Fatal("the long poll did not wait")
		}
		w.send(url, "1")
		w.Handler().ServeHTTP(brokenWriter{httptest.NewRecorder()}, w.request(t.Context(), "ReceiveMessage", body))
		w.carries(w.expect("1", url, "WaitTimeSeconds", 1)[0], "ApproximateReceiveCount", "1")
	})
}

// abandonPoll begins a long poll with an attempt ID, and disconnects after a second.
func (s *endpoint) abandonPoll(url, attempt string) {
	s.t.Helper()
	body, _ := json.Marshal(with(url, "WaitTimeSeconds", 20, "ReceiveRequestAttemptId", attempt))
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
	defer cancel()
	if _, err := s.HTTP.Do(s.request(ctx, "ReceiveMessage", body)); err == nil {
		s.t.Fatal("the long poll did not wait")
	}
}

func TestAnAbandonedAttemptLeasesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		dead := w.create("dead.fifo", "FifoQueue", "true")
		url := w.create("jobs.fifo", "FifoQueue", "true", "RedrivePolicy", redriveTo("dead.fifo", "1"))
		w.abandonPoll(url, "x")
		time.Sleep(2 * time.Second)
		w.send(url, "1", grouped("g", "1")...)
		w.carries(w.expect("1", url, "ReceiveRequestAttemptId", "y")[0], "ApproximateReceiveCount", "1")
		w.expect("", dead)
	})
}

func TestAnAbandonedAttemptLeasesNothingAfterAFailover(t *testing.T) {
	inWorldWith(t, clienttest.Options{Nodes: 3}, func(t *testing.T, w *world) {
		url := w.create("jobs.fifo", "FifoQueue", "true")
		end := w.cluster.Inject(clienttest.Fault{On: clienttest.Receive, Code: client.CodeOverloaded})
		w.abandonPoll(url, "retrying")
		end()
		w.abandonPoll(url, "waiting")
		w.cluster.Failover()
		w.send(url, "1", grouped("g", "1")...)
		time.Sleep(3 * time.Second)
		w.carries(w.expect("1", url)[0], "ApproximateReceiveCount", "1")
	})
}

func TestAnAttemptThatWasNotAnsweredStaysLeased(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, other := w.create("jobs.fifo", "FifoQueue", "true"), w.sidecar("shop")
		w.send(url, "1", grouped("g", "1")...)
		body, _ := json.Marshal(with(url, "WaitTimeSeconds", 20, "ReceiveRequestAttemptId", "x"))
		w.Handler().ServeHTTP(brokenWriter{httptest.NewRecorder()}, w.request(t.Context(), "ReceiveMessage", body))
		other.expect("", url, "WaitTimeSeconds", 1)
		other.carries(other.expect("1", url, "ReceiveRequestAttemptId", "x")[0], "ApproximateReceiveCount", "1")
	})
}

// closingWriter is the connection of a caller that closes it as soon as it has the answer.
type closingWriter struct {
	*httptest.ResponseRecorder
	closed func()
}

func (w closingWriter) Flush() { w.closed() }

func TestMessagesStayWithACallerThatClosesAfterTheAnswer(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs")
		w.send(url, "1")
		body, _ := json.Marshal(with(url))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		caller := closingWriter{httptest.NewRecorder(), cancel}
		w.Handler().ServeHTTP(caller, w.request(ctx, "ReceiveMessage", body))
		if !strings.Contains(caller.Body.String(), `"Body":"1"`) {
			t.Fatalf("the answer is %s", caller.Body)
		}
		w.expect("", url, "WaitTimeSeconds", 1)
	})
}

func TestVisibility(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs", "VisibilityTimeout", "10")
		for _, body := range []string{"1", "2", "3"} {
			w.send(url, body)
		}
		w.expect("1 2 3", url, "VisibilityTimeout", 0)
		got := w.expect("1 2 3", url)
		change := func(id string, m received, seconds any) obj {
			return entry(id, "ReceiptHandle", m.ReceiptHandle, "VisibilityTimeout", seconds)
		}
		w.batch("a b c:MissingParameter d:InvalidParameterValue e:ReceiptHandleIsInvalid",
			"ChangeMessageVisibilityBatch", url, change("a", got[0], 60), change("b", got[1], 2),
			change("c", got[2], nil), change("d", got[2], 43201), change("e", received{ReceiptHandle: "x"}, 1))
		time.Sleep(3 * time.Second)
		w.drain("2", url)
		time.Sleep(8 * time.Second)
		w.drain("3", url)
		w.restart()
		w.ok("ChangeMessageVisibility", visibility(url, got[0], 0))
		w.ok("ChangeMessageVisibility", visibility(url, got[0], 0))

		// A task may wait through more visibility timeouts than a mailbox allows failures by default.
		w.send(url, "4")
		for range 30 {
			if got := w.receive(url, "VisibilityTimeout", 1); len(got) != 2 {
				t.Fatalf("received %q after the visibility timeout", bodies(got))
			}
			time.Sleep(1500 * time.Millisecond)
		}
	})
}

func TestDelete(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, other := w.create("jobs"), w.create("other")
		w.send(url, "1")
		w.send(url, "2")
		got := w.expect("1 2", url)
		handle := got[1].ReceiptHandle
		w.fails("ReceiptHandleIsInvalid", "DeleteMessage", with(other, "ReceiptHandle", handle))
		w.fails("MissingParameter", "DeleteMessage", with(url))
		w.restart()
		w.batch("a:ReceiptHandleIsInvalid b c d:ReceiptHandleIsInvalid", "DeleteMessageBatch", url,
			entry("a", "ReceiptHandle", handle[:len(handle)-1]), entry("b", "ReceiptHandle", got[0].ReceiptHandle),
			entry("c", "ReceiptHandle", got[0].ReceiptHandle),
			entry("d", "ReceiptHandle", handle[strings.Index(handle, "h1."):]))
		w.holds("jobs", 1)
		w.remove(url, got[1], got[1], got[0])
		w.holds("jobs", 0)
		w.ok("DeleteQueue", with(url))
		w.fails("QueueDoesNotExist", "DeleteMessage", with(url, "ReceiptHandle", handle))
	})
}

func TestDeleteAfterTheVisibilityTimeout(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs")
		w.send(url, "1")
		slow := w.expect("1", url)
		w.send(url, "2")
		time.Sleep(31 * time.Second)
		w.remove(url, slow...)
		w.remove(url, w.expect("2", url, "MaxNumberOfMessages", 1)...)
		w.holds("jobs", 0)

		// The message is with a second worker, which fails.
		w.send(url, "3")
		slow = w.expect("3", url, "VisibilityTimeout", 0)
		second := w.expect("3", url)
		w.remove(url, slow...)
		w.call("ChangeMessageVisibility", visibility(url, second[0], 0)) // The message is gone.
		w.drain("", url)
		w.holds("jobs", 0)

		fifo := w.create("jobs.fifo", "FifoQueue", "true")
		w.send(fifo, "1", grouped("g", "1")...)
		w.send(fifo, "2", grouped("g", "2")...)
		slow = w.expect("1", fifo)
		time.Sleep(31 * time.Second)
		w.fails("MessageNotInflight", "ChangeMessageVisibility", visibility(fifo, slow[0], 5))
		w.fails("InvalidParameterValue", "DeleteMessage", with(fifo, "ReceiptHandle", slow[0].ReceiptHandle))
		w.remove(fifo, w.drain("1 2", fifo)...) // an SDK repeats a delete whose answer was lost
	})
}

// An idempotency key that is used again after the deduplication window gives a second message the ID of the first.
func TestMessagesWithTheSameID(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		dead := w.create("dead")
		url, failing := w.create("jobs"), w.create("failing", "RedrivePolicy", redriveTo("dead", "1"))
		for _, body := range []string{"1", "2"} {
			w.cluster.Advance(21 * time.Minute)
			w.post("billing", "jobs", body, client.Key("k"))
			w.post("billing", "failing", "same", client.Key("k"))
		}
		w.remove(url, w.expect("1", url, "VisibilityTimeout", 0)...)
		w.carries(w.drain("2", url)[0], "ApproximateReceiveCount", "1")

		for _, want := range []string{"same", "same", ""} {
			w.expect(want, failing, "VisibilityTimeout", 0)
		}
		w.drain("same same", dead)
	})
}

func TestReceiveReportsAGap(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs.fifo", "FifoQueue", "true")
		w.configure("jobs.fifo", client.Setting{Setting: wire.SettingMaxMessages, Value: 2},
			client.Setting{Setting: wire.SettingOverflow, Value: wire.OverflowDropOldest})
		for _, body := range []string{"create", "pay", "ship"} {
			w.send(url, body, grouped("17", body)...)
		}
		got := w.drain("pay ship", url)
		w.carries(got[0], "SealMQAfterGap", "true")
		w.carries(got[1], "SealMQAfterGap", "")
	})
}
