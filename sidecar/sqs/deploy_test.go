package sqs_test

import (
	"testing"
	"time"
)

func TestDeployTokenRedrivesOnlyToQueues(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ci := w.pipeline()
		ci.create("in", "VisibilityTimeout", "0")
		w.rest(201, "PUT /v1/mailboxes/signed", `{"signed":true}`)
		w.set("signed", "DelaySeconds", "0")
		for _, name := range []string{"native", "configured", "declared"} {
			w.rest(201, "PUT /v1/mailboxes/"+name, `{"settings":{"failures":"1000000"}}`)
		}
		ci.set("configured", "DelaySeconds", "0")
		ci.set("configured", "DelaySeconds", "1")
		ci.create("declared")
		for _, target := range []string{"native", "configured", "declared", "signed"} {
			policy := pairs("RedrivePolicy", redriveTo(target, "1"))
			ci.fails("AccessDenied", "CreateQueue", obj{"QueueName": "new", "Attributes": policy})
			ci.fails("AccessDenied", "SetQueueAttributes", with("in", "Attributes", policy))
			w.ok("SetQueueAttributes", with("in", "Attributes", policy))
			ci.ok("SetQueueAttributes", with("in", "Attributes", policy))
			ci.ok("CreateQueue", obj{"QueueName": "in", "Attributes": policy})
		}
		w.send("in", "a")
		w.expect("a", "in")
		time.Sleep(5 * time.Second)
		w.expect("", "in")
		w.holds("signed", 1) // The owner's policy works.

		w.set("declared", "DelaySeconds", "0")
		ci.set("in", "RedrivePolicy", redriveTo("declared", "1"))
	})
}

func TestDeployTokensPolicyEndsWithItsTarget(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ci := w.pipeline()
		ci.create("commands")
		ci.create("first", "VisibilityTimeout", "0", "RedrivePolicy", redriveTo("commands", "1"))
		ci.create("second", "VisibilityTimeout", "0")
		ci.set("second", "RedrivePolicy", redriveTo("commands", "1"))
		receiveTwice := func(want string) {
			for _, queue := range []string{"first", "second"} {
				w.send(queue, "a")
				w.expect("a", queue)
				time.Sleep(5 * time.Second)
				w.expect(want, queue)
			}
		}
		receiveTwice("")
		w.holds("commands", 2)
		ci.ok("DeleteQueue", with("commands"))
		w.rest(201, "PUT /v1/mailboxes/commands", `{"signed":true}`)
		receiveTwice("a")
		w.holds("commands", 0)
	})
}

func TestDeployTokenSignsNoLongerTTL(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ci := w.pipeline()
		w.rest(201, "PUT /v1/mailboxes/log", `{"settings":{"ttl":"1d","keep":"400d"}}`)
		ci.rest(403, "PUT /v1/mailboxes/log", `{"settings":{"ttl":"400d"}}`)
		ci.rest(403, "PUT /v1/mailboxes/new", `{"settings":{"ttl":"15d"}}`)
		ci.rest(200, "PUT /v1/mailboxes/log", `{"settings":{"ttl":"14d"}}`)
		w.rest(200, "PUT /v1/mailboxes/log", `{"settings":{"ttl":"60d"}}`)
		ci.rest(200, "PUT /v1/mailboxes/log", `{"settings":{"ttl":"60d"}}`)
		ci.rest(200, "PUT /v1/mailboxes/log", `{"settings":{"ttl":"30d"}}`)
		ci.rest(403, "PUT /v1/mailboxes/log", `{"settings":{"ttl":"60d"}}`)
	})
}
