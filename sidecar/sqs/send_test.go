package sqs_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

func TestMessagesBetweenSQSClients(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, producer := w.create("jobs"), w.sidecar("producer")
		small := valueMap{
			"Colour": str("grün\n"), "price": {DataType: "Number.float", StringValue: "1.50"},
			"icon": {DataType: "Binary.png", BinaryValue: []byte{0, 255}}, "sealmq.content-type": str("text/plain"),
		}
		large, longName := maps.Clone(small), valueMap{strings.Repeat("n", 256): str("v")}
		large["text"] = str(strings.Repeat("\"\n", 1000))
		trace := valueMap{"AWSTraceHeader": str("Root=1-5759e988-bd862e3fe1be46a994272793")}
		const body = "<a \"b\">\\\t\r\n\u2028\ufffd😀"
		for _, attributes := range []valueMap{nil, small, large, longName} {
			before := nowMillis()
			out := producer.send(url, body, "MessageAttributes", attributes, "MessageSystemAttributes", trace,
				"MessageGroupId", "tenant")
			after := nowMillis()
			m := w.drain(body, url)[0]
			if !reflect.DeepEqual(m.MessageAttributes, attributes) || m.MessageID != out.MessageID ||
				out.MD5OfMessageSystemAttributes != trace.sum() || out.SequenceNumber != "" {
				t.Errorf("sent %v with the result %+v, and received %+v", attributes, out, m)
			}
			if at := m.Attributes["SentTimestamp"]; at < before || at > after {
				t.Errorf("SentTimestamp is %s, want %s to %s", at, before, after)
			}
			w.carries(m, "SenderId", "producer", "ApproximateReceiveCount", "1", "MessageGroupId", "tenant",
				"AWSTraceHeader", trace["AWSTraceHeader"].StringValue, "SequenceNumber", "",
				"DeadLetterQueueSourceArn", "")
		}
		longest := strings.Repeat("x", 1<<20)
		w.send(url, longest, "MessageSystemAttributes", trace)
		w.drain(longest, url)
		w.holds("jobs", 0)
	})
}

func TestMessagesToOtherClients(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs")
		out := w.send(url, "/wA=", "MessageAttributes", valueMap{
			"colour": str("red"), "n": {DataType: "Number", StringValue: "7"}, "sealmq.encoding": str("base64"),
			"sealmq.content-type": str("image/png"), "sealmq.reply-to": str("shop.replies"),
			"sealmq.correlation": {DataType: "Binary", BinaryValue: []byte{9}},
		})
		m := w.take("jobs")
		if string(m.Body) != "\xff\x00" || m.ContentType != "image/png" || m.ReplyTo != "shop.replies" ||
			string(m.Correlation) != "\x09" || m.ID.String() != strings.ReplaceAll(out.MessageID, "-", "") ||
			!maps.Equal(m.Headers, client.Headers{"colour": "red", "n": "7", "sqs:type:n": "Number"}) {
			t.Errorf("the Go client received %+v", m)
		}

		long := strings.Repeat("v", 2000)
		w.send(url, "one\ntwo", "MessageAttributes", valueMap{"long": str(long)})
		m = w.take("jobs")
		if string(m.Body) != "sqs1 \n{\"long\":\""+long+"\"}\none\ntwo" ||
			m.ContentType != "application/vnd.sealmq.sqs" {
			t.Errorf("the Go client received %q as %s", m.Body, m.ContentType)
		}

		w.send(url, "to HTTP", "MessageAttributes", valueMap{"colour": str("red")})
		var list struct {
			Items []struct {
				Body    []byte
				Headers map[string]string
			}
		}
		_, answer := w.Do("POST", "/v1/mailboxes/jobs/receive", nil)
		if json.Unmarshal(answer, &list); len(list.Items) != 1 || string(list.Items[0].Body) != "to HTTP" ||
			list.Items[0].Headers["colour"] != "red" {
			t.Errorf("the HTTP API received %s", answer)
		}
		w.Do("POST", "/v1/mailboxes/jobs/messages", strings.NewReader("from HTTP"), "Sealmq-Header", "size=XL")
		if got := w.drain("from HTTP", url)[0].MessageAttributes; got["size"].StringValue != "XL" {
			t.Errorf("the attributes are %v", got)
		}
	})
}

func TestInvalidMessages(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, small := w.create("jobs"), w.create("small", "MaximumMessageSize", "1024")
		fifo := w.create("jobs.fifo", "FifoQueue", "true")
		attribute := func(name string, v any) []any { return []any{"MessageAttributes", obj{name: v}} }
		eleven := valueMap{}
		for i := range 11 {
			eleven[fmt.Sprint("a", i)] = str("v")
		}
		const invalid, secret = "InvalidParameterValue", "s3cr3t"
		for _, c := range []struct {
			class, url string
			members    []any
		}{
			{"QueueDoesNotExist", url + "x", nil},
			{"MissingParameter", url, []any{"MessageBody", ""}},
			{"MissingParameter", url, []any{"MessageBody", nil}},
			{"SerializationException", url, []any{"MessageBody", []int{65}}},
			{"InvalidMessageContents", url, []any{"MessageBody", secret + "\x00"}},
			{"InvalidMessageContents", url, []any{"MessageBody", "\uffff"}},
			{invalid, url, attribute("a", str(secret+"\x1b"))},
			{invalid, url, []any{"MessageBody", strings.Repeat("x", 1<<20+1)}},
			{invalid, url, attribute("a", value{DataType: "Binary", BinaryValue: make([]byte, 800<<10)})},
			{invalid, small, attribute("a", str(strings.Repeat("x", 1024-len(secret+"aString")+1)))},
			{invalid, url, []any{"DelaySeconds", 901}},
			{invalid, url, []any{"DelaySeconds", -1}},
			{invalid, url, []any{"MessageDeduplicationId", "d"}},
			{invalid, url, []any{"MessageAttributes", eleven}},
			{invalid, url, attribute("sqs:sender", str("v"))},
			{invalid, url, attribute("aWs.x", str("v"))},
			{invalid, url, attribute("a..b", str("v"))},
			{invalid, url, attribute("a", str(""))},
			{invalid, url, attribute("a", value{DataType: "Text", StringValue: secret})},
			{invalid, url, attribute("a", value{DataType: "Number", StringValue: secret})},
			{invalid, url, attribute("a", value{DataType: "Binary", StringValue: secret})},
			{invalid, url, attribute("a", value{"String", secret, []byte{1}})},
			{"UnsupportedOperation", url, attribute("a", obj{"DataType": "String", "StringListValues": []string{"v"}})},
			{invalid, url, attribute("sealmq.encoding", str("base64"))},
			{invalid, url, attribute("sealmq.content-type", str("a\nb"))},
			{invalid, url, attribute("sealmq.reply-to", str("No Name"))},
			{invalid, url, attribute("sealmq.correlation", str(secret))},
			{invalid, url, []any{"MessageSystemAttributes", valueMap{"SenderId": str("bank")}}},
			{"MissingParameter", fifo, []any{"MessageDeduplicationId", "d"}},
			{invalid, fifo, []any{"MessageGroupId", "g"}},
			{invalid, fifo, grouped("g h", "d")},
			{invalid, fifo, grouped("g", "")},
			{invalid, fifo, grouped("g", strings.Repeat("d", 129))},
			{invalid, fifo, append(grouped("g", "d"), "DelaySeconds", 1)},
		} {
			in := with(c.url, append([]any{"MessageBody", secret}, c.members...)...)
			if message := w.fails(c.class, "SendMessage", in); t.Failed() || strings.Contains(message, secret) {
				t.Fatalf("%.200v gave %q", c.members, message)
			}
		}
		w.holds("jobs", 0)
		w.holds("jobs.fifo", 0)
		w.holds("small", 0)
		w.send(small, strings.Repeat("x", 1024))
	})
}

func TestSendsRefusePatterns(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs.eu")
		for _, pattern := range []string{"jobs.*", "jobs.>", "jobs.%3E", "*", ">"} {
			all := strings.TrimSuffix(url, "jobs.eu") + pattern
			w.fails("InvalidAddress", "SendMessage", with(all, "MessageBody", "x"))
			w.fails("InvalidAddress", "SendMessageBatch", with(all, "Entries", []obj{entry("a", "MessageBody", "x")}))
			w.fails("InvalidParameterValue", "SendMessage",
				with(url, "MessageBody", "x", "MessageAttributes", valueMap{"sealmq.reply-to": str(pattern)}))
		}
		w.holds("jobs.eu", 0)
	})
}

func TestBatchesAsAWhole(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs")
		for action, member := range map[string]string{
			"SendMessageBatch": "MessageBody", "DeleteMessageBatch": "ReceiptHandle",
			"ChangeMessageVisibilityBatch": "ReceiptHandle",
		} {
			for class, ids := range map[string][]string{
				"EmptyBatchRequest": {}, "TooManyEntriesInBatchRequest": strings.Split("abcdefghijk", ""),
				"BatchEntryIdsNotDistinct": {"a", "b", "a"}, "InvalidBatchEntryId": {"a", "b.c"},
			} {
				var entries []obj
				for _, id := range ids {
					entries = append(entries, entry(id, member, "x"))
				}
				w.fails(class, action, with(url, "Entries", entries))
			}
		}
		half := strings.Repeat("x", 1<<19)
		w.fails("BatchRequestTooLong", "SendMessageBatch",
			with(url, "Entries", []obj{entry("a", "MessageBody", half), entry("b", "MessageBody", half+"x")}))
		w.holds("jobs", 0)

		got := w.batch("a b:InvalidMessageContents c", "SendMessageBatch", url,
			entry("a", "MessageBody", "1"), entry("b", "MessageBody", "\x01"), entry("c", "MessageBody", "3"))
		if m := w.drain("1 3", url)[1]; got[1].MD5OfMessageBody != m.MD5OfBody || got[1].MessageID != m.MessageID {
			t.Errorf("the result %+v is not that of %+v", got[1], m)
		}

		// The sidecar still has the queue in its cache.
		w.sidecar("shop").ok("DeleteQueue", with(url))
		w.fails("QueueDoesNotExist", "SendMessageBatch", with(url, "Entries", []obj{entry("a", "MessageBody", "1")}))
	})
}

func TestDelays(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs", "DelaySeconds", "10")
		fifo := w.create("jobs.fifo", "FifoQueue", "true", "DelaySeconds", "10")
		producer := w.sidecar("producer")
		producer.send(url, "default")
		producer.send(url, "none", "DelaySeconds", 0)
		producer.send(url, "own", "DelaySeconds", 20)
		producer.send(fifo, "ordered", append(grouped("g", "1"), "DelaySeconds", 0)...)
		time.Sleep(9 * time.Second)
		w.drain("none", url)
		w.drain("", fifo)
		time.Sleep(2 * time.Second)
		w.drain("default", url)
		w.drain("ordered", fifo)
		time.Sleep(10 * time.Second)
		w.drain("own", url)
		w.set(url, "MessageRetentionPeriod", "60")
		w.fails("InvalidParameterValue", "SendMessage", with(url, "MessageBody", "never", "DelaySeconds", 900))
	})
}

// member returns an entry for a FIFO queue. Its group is the first letter of its ID.
func member(id, dedupID, body string) obj {
	return entry(id, append(grouped(id[:1], dedupID), "MessageBody", body)...)
}

func TestFIFOBatchLeavesNoGaps(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs.fifo", "FifoQueue", "true")
		w.batch("a1 a2:InvalidMessageContents a3:PredecessorFailed b1", "SendMessageBatch", url,
			member("a1", "1", "a1"), member("a2", "2", "\x00"), member("a3", "3", "a3"), member("b1", "4", "b1"))
		w.drain("a1 b1", url)

		// A repeated ID with another body is a success, so the rest of its group must follow.
		got := w.batch("a1 a2 a3 a4 a5 a6", "SendMessageBatch", url, member("a1", "1", "other"),
			member("a2", "2", "a2"), member("a3", "2", "other"), member("a4", "3", "a3"), member("a5", "3", "a3"),
			member("a6", "5", "a4"))
		messages := w.drain("a2 a3 a4", url)
		for i, of := range []int{0, 0, 1, 1, 2} {
			if m, r := messages[of], got[i+1]; r.MessageID != m.MessageID || r.SequenceNumber == "" ||
				r.SequenceNumber != m.Attributes["SequenceNumber"] {
				t.Errorf("the result %+v is not that of %+v", r, m)
			}
		}

		// The cluster refuses the second message, and would have room for the third.
		w.configure("jobs.fifo", client.MaxBytesSetting(4000))
		entries := []obj{member("a1", "6", "a5"), member("a2", "7", strings.Repeat("x", 3700)), member("a3", "8", "a7")}
		w.batch("a1 a2:OverLimit a3:PredecessorFailed", "SendMessageBatch", url, entries...)
		w.drain("a5", url)
	})
}

func TestFIFOGroups(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs.fifo", "FifoQueue", "true")
		first := w.send(url, "a1", grouped("a", "1")...)
		w.post("billing", "jobs.fifo", "a2", client.OrderKey("a"))
		last := w.sidecar("producer").send(url, "a3", grouped("a", "1")...) // each sender has its own IDs
		w.send(url, "b1", grouped("b", "2")...)
		if first.SequenceNumber >= last.SequenceNumber {
			t.Errorf("the sequence numbers are %q and %q", first.SequenceNumber, last.SequenceNumber)
		}
		got := w.expect("a1 b1", url, "ReceiveRequestAttemptId", "x")
		w.carries(got[0], "MessageGroupId", "a", "MessageDeduplicationId", "1", "SequenceNumber", first.SequenceNumber)
		w.remove(url, got[1])
		w.expect("", url)
		w.ok("ChangeMessageVisibility", visibility(url, got[0], 0))
		w.expect("a1", url)
		w.restart()
		time.Sleep(31 * time.Second)
		w.drain("a1 a2 a3", url)

		limited := w.sidecar("limited")
		w.cluster.RemoveGrants("limited")
		w.cluster.Grant("limited", "send", "jobs.fifo")
		if out := limited.send(url, "c1", grouped("c", "1")...); out.SequenceNumber != "" {
			t.Errorf("a sender without the stat permission got the sequence number %s", out.SequenceNumber)
		}
	})
}

// Concurrent requests share batches, in which the cluster refuses the messages that follow a conflict in their group.
func TestConcurrentSendsToOneGroup(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs.fifo", "FifoQueue", "true")
		var sends sync.WaitGroup
		for i := range 24 {
			sends.Go(func() {
				in := with(url, append(grouped("g", fmt.Sprint(i%8)), "MessageBody", fmt.Sprint(i))...)
				if a := w.call("SendMessage", in); a.status != http.StatusOK {
					t.Errorf("status %d: %s", a.status, a.body)
				}
			})
		}
		sends.Wait()
		w.holds("jobs.fifo", 8)
	})
}

// untilNextPeriod sleeps until d before the next multiple of 5 minutes.
func untilNextPeriod(d time.Duration) {
	const period = 5 * time.Minute
	time.Sleep(time.Until(time.Now().Add(d).Truncate(period).Add(period - d)))
}

func TestDeduplicationByContentAndGroup(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("content.fifo", "FifoQueue", "true", "ContentBasedDeduplication", "true")
		const hashOfX = "2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881"
		w.send(url, "x", "MessageGroupId", "a")
		w.send(url, "x", "MessageGroupId", "b", "MessageAttributes", valueMap{"a": str(strings.Repeat("v", 2000))})
		w.send(url, "y", grouped("a", hashOfX)...)
		w.send(url, "x", grouped("a", "own")...)
		w.send(url, base64.StdEncoding.EncodeToString([]byte("z")), "MessageGroupId", "a",
			"MessageAttributes", valueMap{"sealmq.encoding": str("base64")})
		w.carries(w.drain("x x z", url)[0], "MessageDeduplicationId", hashOfX)

		url = w.create("scoped.fifo", "FifoQueue", "true", "DeduplicationScope", "messageGroup")
		w.send(url, "a", grouped("a", "own")...)
		w.send(url, "b", grouped("b", "own")...)
		w.send(url, "c", grouped("b", "own")...)
		w.drain("a b", url)
	})
}

func TestNamesThatJavaSortsDifferentlyGetAWarning(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, producer := w.create("jobs"), w.sidecar("producer")
		for _, c := range []struct {
			first string
			warns bool
		}{{"ä", false}, {"\U0001D41B", false}, {"\uFF41", true}} {
			producer.send(url, "1", "MessageAttributes", valueMap{c.first: str("x"), "\U0001D41A": str("y")})
			w.drain("1", url)
			for _, s := range []*endpoint{producer, w.endpoint} {
				if strings.Contains(s.Log(), "Java sorts") != c.warns {
					t.Errorf("after %q, the log of %s is: %s", c.first, s.Name, s.Log())
				}
			}
		}
	})
}
