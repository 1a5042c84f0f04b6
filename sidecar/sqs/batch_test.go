package sqs_test

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/sidecar"
)

func withShortTimeout(c *sidecar.Config) { c.Timeout = 3 * time.Second }

func TestABatchThatMayPassLaterFailsAsAWhole(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.sidecar("shop", withShortTimeout)
		url, fifo := s.create("jobs"), s.create("jobs.fifo", "FifoQueue", "true", "ContentBasedDeduplication", "true")
		a := entry("a", "MessageBody", "1", "MessageGroupId", "g")
		b := entry("b", "MessageBody", "2", "MessageGroupId", "g")
		for code, class := range map[client.Code]string{
			client.CodeRateLimited: "RequestThrottled", client.CodeOverloaded: "ServiceUnavailable",
		} {
			end := w.cluster.Inject(clienttest.Fault{On: clienttest.Send, Code: code})
			s.fails(class, "SendMessageBatch", with(url, "Entries", []obj{a, b}))
			s.fails(class, "SendMessageBatch", with(fifo, "Entries", []obj{a, b}))
			s.batch("a:"+class+" c:MissingParameter", "SendMessageBatch", url, a, entry("c"))
			end()
		}
		w.holds("jobs", 0)

		// An SDK would store these messages again.
		w.cluster.Inject(clienttest.Fault{On: clienttest.Send, LoseAnswer: true})
		s.batch("a:InternalFailure b:InternalFailure", "SendMessageBatch", url, a, b)
	})
}

func TestABatchOfHandlesFailsAsAWholeInAnOutage(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.sidecar("shop", withShortTimeout)
		url := s.create("jobs", "VisibilityTimeout", "600")
		s.send(url, "1")
		s.send(url, "2")
		var changes, deletes []obj
		for _, m := range s.expect("1 2", url) {
			changes = append(changes, entry(m.Body, "ReceiptHandle", m.ReceiptHandle, "VisibilityTimeout", 900))
			deletes = append(deletes, entry(m.Body, "ReceiptHandle", m.ReceiptHandle))
		}
		endExtend := w.cluster.Inject(clienttest.Fault{On: clienttest.Extend, LoseAnswer: true})
		endAck := w.cluster.Inject(clienttest.Fault{On: clienttest.Ack, LoseAnswer: true})
		s.fails("InternalFailure", "ChangeMessageVisibilityBatch", with(url, "Entries", changes))
		s.fails("InternalFailure", "DeleteMessageBatch", with(url, "Entries", deletes))
		s.batch("1:InternalFailure x:ReceiptHandleIsInvalid", "DeleteMessageBatch", url, deletes[0],
			entry("x", "ReceiptHandle", "x"))
		endExtend()
		endAck()
		s.batch("1 2", "DeleteMessageBatch", url, deletes...)
	})
}
