package sqs_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

const (
	traceparent      = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	otherTraceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
)

// callInTrace makes a request as an instrumented HTTP client does.
func (w *world) callInTrace(parent, action string, in obj) (out sent) {
	w.t.Helper()
	body, _ := json.Marshal(in)
	r := w.request(w.t.Context(), action, body)
	r.Header.Set("traceparent", parent)
	r.Header.Set("tracestate", "a=1")
	answer, err := w.HTTP.Do(r)
	if err != nil {
		w.t.Fatal(err)
	}
	defer answer.Body.Close()
	if err := json.NewDecoder(answer.Body).Decode(&out); err != nil || answer.StatusCode != http.StatusOK {
		w.t.Fatal(answer.Status, err)
	}
	return out
}

func traceOf(m received) string {
	return m.MessageAttributes["traceparent"].StringValue + m.MessageAttributes["tracestate"].StringValue
}

func TestRequestTraceReachesReceivers(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, long := w.create("jobs"), str(strings.Repeat("x", 2000))
		for name, c := range map[string]struct {
			parent     string
			attributes valueMap
			want       string
			wrapped    bool
		}{
			"plain":        {traceparent, valueMap{}, traceparent + "a=1", false},
			"malformed":    {"00-1-2-01", valueMap{}, "", false},
			"own":          {traceparent, valueMap{"traceparent": str("own")}, "own", false},
			"no room":      {traceparent, valueMap{"x": str(strings.Repeat("x", 1000))}, "", false},
			"wrapped":      {traceparent, valueMap{"x": long}, traceparent + "a=1", true},
			"own, wrapped": {otherTraceparent, valueMap{"x": long, "traceparent": str(traceparent)}, traceparent, true},
		} {
			for range 2 {
				in := with(url, "MessageBody", "a", "MessageAttributes", c.attributes)
				if w.callInTrace(c.parent, "SendMessage", in).MD5OfMessageAttributes != c.attributes.sum() {
					t.Errorf("%s: the checksum is not that of the sender's attributes", name)
				}
			}
			m := w.take("jobs")
			if m.Headers["traceparent"]+m.Headers["tracestate"] != c.want || (string(m.Body) != "a") != c.wrapped {
				t.Errorf("%s: Go got %.60q and %.20q", name, m.Headers, m.Body)
			}
			if got := traceOf(w.drain("a", url)[0]); got != c.want {
				t.Errorf("%s: SQS got %q", name, got)
			}
		}
	})
}

func TestTraceCountsTowardsNoLimit(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, ten := w.create("jobs", "MaximumMessageSize", "1024"), valueMap{}
		for i := range 10 {
			ten[fmt.Sprint("a", i)] = str("xx")
		}
		body := strings.Repeat("b", 1024-10*len("a0Stringxx"))
		w.callInTrace(traceparent, "SendMessage", with(url, "MessageBody", body, "MessageAttributes", ten))
		w.send(url, body, "MessageAttributes", w.drain(body, url)[0].MessageAttributes)
		if got := w.drain(body, url)[0].MessageAttributes; len(got) != 12 {
			t.Errorf("the forwarded message has %v", got)
		}
		w.fails("InvalidParameterValue", "SendMessage", with(url, "MessageBody", "a",
			"MessageAttributes", valueMap{"tracestate": str(strings.Repeat("x", 1025))}))

		w.set(url, "MaximumMessageSize", "1048576")
		body = strings.Repeat("b", 1<<20)
		w.send(url, body, "MessageAttributes",
			valueMap{"traceparent": str(traceparent), "tracestate": str(strings.Repeat("x", 1000))})
		if got := traceOf(w.drain(body, url)[0]); got != traceparent {
			t.Errorf("the largest message has the trace %q", got)
		}
	})
}

func TestTraceOfDuplicatesAndDeadLetters(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		dead := w.create("dead.fifo", "FifoQueue", "true")
		url := w.create("jobs.fifo", "FifoQueue", "true", "ContentBasedDeduplication", "true",
			"RedrivePolicy", redriveTo("dead.fifo", "1"))
		batch := with(url, "Entries", []obj{entry("1", "MessageBody", "a", "MessageGroupId", "g")})
		w.callInTrace(traceparent, "SendMessageBatch", batch)
		w.callInTrace(otherTraceparent, "SendMessageBatch", batch)
		w.holds("jobs.fifo", 1)
		w.ok("ChangeMessageVisibility", visibility(url, w.expect("a", url)[0], 0))
		w.callInTrace(otherTraceparent, "ReceiveMessage", with(url, "WaitTimeSeconds", 2))
		if got := traceOf(w.drain("a", dead)[0]); got != traceparent+"a=1" {
			t.Errorf("the dead letter has the trace %q", got)
		}
	})
}

func TestTraceDoesNotWrapADeadLetter(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.create("dead")
		url := w.create("jobs", "RedrivePolicy", redriveTo("dead", "1"))
		w.send(url, "a", "MessageAttributes",
			valueMap{"traceparent": str(traceparent), "tracestate": str("a=" + strings.Repeat("x", 900))})
		w.ok("ChangeMessageVisibility", visibility(url, w.expect("a", url)[0], 0))
		w.ok("ReceiveMessage", with(url, "WaitTimeSeconds", 2))
		if m := w.take("dead"); string(m.Body) != "a" || m.Headers["traceparent"] != traceparent {
			t.Errorf("Go got %.60q and %.20q", m.Headers, m.Body)
		}
	})
}
