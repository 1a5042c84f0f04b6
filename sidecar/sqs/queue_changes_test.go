package sqs_test

import (
	"strings"
	"testing"
	"time"
)

func TestChangedAttributesReachAllSidecars(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, producer := w.create("jobs"), w.sidecar("producer")
		long := with(url, "MessageBody", strings.Repeat("x", 2000))
		w.ok("SendMessage", long)
		producer.ok("SendMessage", long)
		w.set(url, "MaximumMessageSize", "1024")
		w.fails("InvalidParameterValue", "SendMessage", long)
		time.Sleep(time.Second)
		producer.fails("InvalidParameterValue", "SendMessage", long)
	})
}

// The producer still has the old queue in its cache, and remembers the deduplication ID.
func TestQueueThatIsCreatedAgainGetsItsMessages(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, producer := w.create("jobs.fifo", "FifoQueue", "true"), w.sidecar("producer")
		message := with(url, append(grouped("g", "same"), "MessageBody", "x")...)
		for _, s := range []*endpoint{w.endpoint, producer} {
			s.ok("SendMessage", message)
		}
		w.ok("DeleteQueue", with(url))
		w.create("jobs.fifo", "FifoQueue", "true")
		for _, s := range []*endpoint{w.endpoint, producer} {
			s.ok("SendMessage", message)
		}
		w.holds("jobs.fifo", 2)

		w.ok("DeleteQueue", with(url))
		for _, s := range []*endpoint{w.endpoint, producer} {
			s.fails("QueueDoesNotExist", "SendMessage", with(url, append(grouped("g", "new"), "MessageBody", "x")...))
		}
	})
}
