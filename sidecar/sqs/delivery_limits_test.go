package sqs_test

import (
	"strings"
	"testing"
	"time"
)

func TestDeliveryLimitsHoldForSQS(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.create("jobs", "VisibilityTimeout", "600")
		for _, body := range []string{"a", "b", "c"} {
			w.send("jobs", body)
		}
		limits := strings.NewReader(`{"settings":{"max-leased":"2","delivery-rate":"6/m"}}`)
		w.Do("PUT", "/v1/mailboxes/jobs", limits, "Content-Type", "application/json")
		began := time.Now()
		for i, want := range []string{"a", "b", ""} {
			got := bodies(w.receive("jobs", "MaxNumberOfMessages", 10, "WaitTimeSeconds", 20))
			if took := time.Since(began).Round(time.Second); got != want || i == 1 && took != 10*time.Second {
				t.Errorf("after %v, a poll got %q instead of %q", took, got, want)
			}
		}
		w.expect("", "jobs") // A short poll has no error at this limit.
	})
}
