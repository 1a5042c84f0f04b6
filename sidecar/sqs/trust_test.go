package sqs_test

import (
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/sidecar"
)

func TestNamedQueueOwner(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.sidecar("producer", func(c *sidecar.Config) { c.SQSOwners = []string{"shop", "audit.>=partner"} })
		partner := w.sidecar("partner")
		jobs, audit := partner.create("jobs"), partner.create("audit.log")
		s.fails("InvalidSecurity", "CreateQueue", obj{"QueueName": "jobs"})
		s.fails("InvalidSecurity", "GetQueueUrl", obj{"QueueName": "jobs"})
		s.fails("InvalidSecurity", "SendMessage", with(jobs, "MessageBody", "secret"))
		s.fails("InvalidSecurity", "SendMessageBatch",
			with(jobs, "Entries", []obj{entry("a", "MessageBody", "secret")}))
		partner.expect("", jobs)
		s.send(audit, "public")
		partner.expect("public", audit)

		// The producer does not take the place of the owner, and the wrong owner has not been pinned.
		partner.ok("DeleteQueue", with(jobs))
		s.fails("QueueDoesNotExist", "CreateQueue", obj{"QueueName": "jobs"})
		w.create("jobs")
		s.send(s.create("jobs"), "secret")
		w.expect("secret", jobs)

		// A pinned owner is no exception.
		strict := w.sidecar("producer", func(c *sidecar.Config) { c.SQSOwners = []string{"producer"} })
		strict.fails("InvalidSecurity", "SendMessage", with(jobs, "MessageBody", "secret"))
		strict.send(strict.create("own"), "note")
	})
}

func TestReceiptHandlesSignAfterARestart(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url, billing := w.create("jobs"), w.cluster.Client("billing")
		w.configure("jobs", client.SignedReceiptsSetting(true))
		_, err := billing.EnsureMailboxes(t.Context(), client.MailboxSpec{
			Name: "receipts", Settings: []client.Setting{client.OpensSetting(client.OpensReceipts)},
		})
		w.check(err)
		w.post("billing", "jobs", "contract", client.ReceiptTo("receipts"))
		w.remove(url, w.sidecar("shop").expect("contract", url)...)
		receipts, err := billing.ReceiveReceipts(t.Context(), "receipts", client.Wait(time.Minute))
		if err != nil || len(receipts) != 1 || receipts[0].Proof == nil {
			t.Fatalf("there is no signed receipt: %v", err)
		}
	})
}

// Applications call CreateQueue at every start, so only the nodes say that the mailbox is missing.
func TestCreateQueueKeepsTheOwnersChoices(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		owner, local := w.Backend().Client(), client.KeysSetting(false)
		createAndExpect := func(strict bool) (url string) {
			t.Helper()
			url = w.create("jobs")
			shown, err := owner.ShowMailbox(t.Context(), "jobs")
			w.check(err)
			_, err = owner.EnsureMailboxes(t.Context(), client.MailboxSpec{Name: "jobs", Policy: envelope.PolicySigned})
			if isLocal := slices.Contains(shown.Settings, local); isLocal != strict || (err == nil) != strict {
				t.Errorf("the keys are local: %v; requiring signatures: %v", isLocal, err)
			}
			return url
		}
		_, err := owner.CreateMailbox(t.Context(), "jobs", client.Signed(), client.With(local))
		w.check(err)
		w.check(w.cluster.Admin().DeleteMailbox(t.Context(), "jobs"))
		url := createAndExpect(true)
		w.ok("DeleteQueue", with(url))
		createAndExpect(false)
	})
}
