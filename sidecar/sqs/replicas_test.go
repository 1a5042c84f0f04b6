package sqs_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

func TestFailingMessagesStarveNoOthers(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for name, comeBack := range map[string]func(url string, m received){
			"returned": func(url string, m received) { w.ok("ChangeMessageVisibility", visibility(url, m, 0)) },
			"expired":  func(string, received) { time.Sleep(1500 * time.Millisecond) },
		} {
			for _, url := range []string{w.create(name), w.create(name+".fifo", "FifoQueue", "true")} {
				for _, body := range []string{"bad1", "bad2", "good1", "good2"} {
					if strings.HasSuffix(url, ".fifo") {
						w.send(url, body, grouped(body, body)...)
					} else {
						w.send(url, body)
					}
				}
				seen := map[string]int{}
				for range 12 {
					m := w.receive(url, "MaxNumberOfMessages", 1, "VisibilityTimeout", 1)[0]
					seen[m.Body]++
					if strings.HasPrefix(m.Body, "bad") {
						comeBack(url, m)
					} else {
						w.remove(url, m)
					}
				}
				if got := fmt.Sprint(seen); got != "map[bad1:5 bad2:5 good1:1 good2:1]" {
					t.Errorf("%s delivered %s", url, got)
				}
			}
		}
	})
}

func TestLateHandlesWorkAtEverySidecar(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		other, dead := w.sidecar("shop"), w.create("dead")
		url := w.create("jobs", "VisibilityTimeout", "1", "RedrivePolicy", redriveTo("dead", "1"))
		w.send(url, "1")
		slow := w.expect("1", url)[0]
		time.Sleep(4 * time.Second)
		w.remove(url, slow)
		other.expect("", url)
		other.expect("", dead)
		w.holds("jobs", 0)

		w.send(url, "2")
		slow = w.expect("2", url)[0]
		time.Sleep(4 * time.Second)
		other.ok("ChangeMessageVisibility", visibility(url, slow, 60))
		w.expect("", url, "WaitTimeSeconds", 20)
		w.has(url, "ApproximateNumberOfMessagesNotVisible", "1")
		other.remove(url, slow)
		w.fails("InvalidParameterValue", "ChangeMessageVisibility", visibility(url, slow, 60))
	})
}

func TestAHandleFromBeforeARestoreDeletesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs")
		w.send(url, "kept")
		restore := w.backUp()
		w.send(url, "lost")
		before := w.fail("kept lost", url)
		restore()
		w.send(url, "new")
		w.fail("kept new", url)
		w.remove(url, before...)
		w.drain("kept new", url)
	})
}

func TestPurgeForgetsDeduplicationIDs(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, producer := w.create("jobs.fifo", "FifoQueue", "true"), w.sidecar("producer")
		ids := map[string]bool{producer.send(url, "wrong", grouped("g", "17")...).MessageID: true}
		for _, body := range []string{"corrected", "after a purge of nothing"} {
			w.ok("PurgeQueue", with(url))
			ids[producer.send(url, body, grouped("g", "17")...).MessageID] = true
			ids[producer.send(url, "duplicate", grouped("g", "17")...).MessageID] = true
			w.drain(body, url)
		}
		if len(ids) != 3 {
			t.Errorf("three messages have the IDs %v", ids)
		}
	})
}

func TestSidecarsShareDeduplication(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, other := w.create("jobs.fifo", "FifoQueue", "true"), w.sidecar("shop")
		untilNextPeriod(4 * time.Second)
		first := w.send(url, "first", grouped("g", "17")...)
		for _, wait := range []time.Duration{5 * time.Second, 294 * time.Second} {
			time.Sleep(wait)
			again := other.send(url, "again", grouped("g", "17")...)
			if again.MessageID != first.MessageID || again.SequenceNumber != first.SequenceNumber {
				t.Errorf("the duplicate has the result %+v, want that of %+v", again, first)
			}
		}
		time.Sleep(2 * time.Second)
		if other.send(url, "later", grouped("g", "17")...).MessageID == first.MessageID {
			t.Error("a later message has the ID of the first")
		}
		w.drain("first later", url)
	})
}

func TestARepeatedReceiveAttempt(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, other := w.create("jobs.fifo", "FifoQueue", "true", "VisibilityTimeout", "120"), w.sidecar("shop")
		w.send(url, "1", grouped("g", "1")...)
		first := w.expect("1", url, "ReceiveRequestAttemptId", "x")[0]
		other.expect("", url, "ReceiveRequestAttemptId", "y")
		for range 2 { // Each repetition restarts the visibility timeout.
			time.Sleep(101 * time.Second)
			again := other.expect("1", url, "ReceiveRequestAttemptId", "x")[0]
			w.carries(again, "ApproximateReceiveCount", "1")
			if again.ReceiptHandle != first.ReceiptHandle {
				t.Error("the repetition has another receipt handle")
			}
		}
		time.Sleep(101 * time.Second)
		other.expect("", url, "ReceiveRequestAttemptId", "x")
		other.remove(url, first)
		w.remove(url, first)
	})
}

func TestAReceiveReturnsTenLongMessages(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs")
		for range 11 {
			w.send(url, strings.Repeat("x", 200_000))
		}
		if got := len(w.receive(url)); got != 10 {
			t.Errorf("received %d messages", got)
		}
	})
}

func TestTheTimeOfTheFirstReceive(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const name = "ApproximateFirstReceiveTimestamp"
		other, dead := w.sidecar("shop"), w.create("dead")
		url := w.create("jobs", "RedrivePolicy", redriveTo("dead", "2"))
		w.send(url, "1")
		time.Sleep(time.Second)
		before := nowMillis()
		first := w.expect("1", url)[0].Attributes[name]
		if first < before || first > nowMillis() {
			t.Fatalf("the first receive was at %q, want %s", first, before)
		}
		time.Sleep(31 * time.Second)
		w.carries(other.fail("1", url)[0], name, first)
		w.expect("", url)
		w.carries(other.expect("1", dead)[0], name, first)
	})
}

func TestRetentionEndsOnTheSecond(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs", "MessageRetentionPeriod", "60")
		time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(61 * time.Second)))
		w.send(url, "old")
		w.send(url, "delayed", "DelaySeconds", 60)
		time.Sleep(2 * time.Second)
		w.send(url, "young")
		time.Sleep(59 * time.Second)
		w.drain("delayed young", url)
	})
}

func TestARepeatedAttemptGetsTheAnswerThatWasLost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs.fifo", "FifoQueue", "true")
		body, _ := json.Marshal(with(url, "WaitTimeSeconds", 20, "ReceiveRequestAttemptId", "x"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := w.HTTP.Do(w.request(ctx, "ReceiveMessage", body)); err == nil {
			t.Fatal("the long poll did not wait")
		}
		// The first poll still waits at the node, and must not release what the second one gets.
		w.post("shop", "jobs.fifo", "1", client.OrderKey("g"), client.After(3*time.Second))
		got := w.sidecar("shop").expect("1", url, "WaitTimeSeconds", 20, "ReceiveRequestAttemptId", "x")
		w.expect("", url, "WaitTimeSeconds", 20)
		w.remove(url, got...)
	})
}

func TestAQueueStaysOpenWithoutItsConsumer(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		consumer := w.sidecar("billing")
		url := consumer.create("jobs")
		consumer.set(url, "MessageRetentionPeriod", "3600")
		consumer.Close()
		w.cluster.Advance(364 * 24 * time.Hour)
		w.send(url, "1")
		w.sidecar("billing").drain("1", url)
	})
}
