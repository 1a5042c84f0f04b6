package sqs_test

import (
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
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

// A consumer whose visibility timeout has ended is still at work. Refusing its handle would only repeat the job.
func TestLateHandlesTakePlacesOfMaxLeased(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs", "VisibilityTimeout", "1")
		for _, body := range []string{"a", "b", "c", "d"} {
			w.send(url, body)
		}
		late := w.expect("a b c", url, "MaxNumberOfMessages", 3)
		time.Sleep(4 * time.Second)
		w.configure("jobs", client.MaxLeasedSetting(1))
		first := w.expect("a", url, "VisibilityTimeout", 600)[0]
		w.remove(url, late[1])
		w.ok("ChangeMessageVisibility", visibility(url, late[2], 600))
		w.remove(url, first)
		w.expect("", url, "WaitTimeSeconds", 20)
		w.remove(url, late[2])
		w.expect("d", url)
	})
}
