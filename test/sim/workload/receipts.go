package workload

import (
	"bytes"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	receiptVerified = world.Declare("signed receipt verified")
	receiptNameless = world.Declare("receipt from a deleted mailbox")
	toldAs          = map[client.ReceiptOutcome]world.Event{
		client.ReceiptAcknowledged: world.Declare("cluster's receipt: acknowledged"),
		client.ReceiptExpired:      world.Declare("cluster's receipt: expired"),
		client.ReceiptDead:         world.Declare("cluster's receipt: dead"),
		client.ReceiptRemoved:      world.Declare("cluster's receipt: removed"),
	}
)

// receiptMailbox returns the mailbox for the receipts of s. The model knows the receipts, but not that mailbox.
func (s *service) receiptMailbox() *mailbox { return &mailbox{name: s.name + ".receipts", owner: s} }

func (s *service) receiptSpec() client.MailboxSpec {
	return client.MailboxSpec{Name: s.receiptMailbox().name, Settings: []client.Setting{
		client.OpensSetting(client.OpensReceipts), client.LeaseSetting(5 * time.Second)}}
}

func collectReceipts(t *turn) { t.collectReceipts(t.anySender()) }

// collectReceipts receives receipts of s once, and returns how many it got.
func (t *turn) collectReceipts(s *service) (int, error) {
	ctx, cancel := t.deadline()
	defer cancel()
	name := s.receiptMailbox().name
	all, err := s.client().ReceiveReceipts(ctx, name, client.Max(100), client.Wait(0), client.Expired())
	t.failed(err, "receive from %s", name)
	each(t, all, func(t *turn, r *client.Receipt) {
		told := model.Receipt{Sender: s.name, Mailbox: r.Mailbox, ID: r.ID.String(), Outcome: string(r.Outcome)}
		if told.Signed = r.Proof != nil; told.Signed {
			told.Label = t.verify(r)
		} else if t.world.Count(toldAs[r.Outcome]); r.Mailbox == "" {
			t.world.Count(receiptNameless)
		}
		call := t.model.Told(told)
		err := r.Ack(ctx)
		call.End(outcome(err))
		t.failed(err, "acknowledge the receipt %+v", told)
	})
	return len(all), err
}

// verify checks a signed receipt as a third party does that knows the first fingerprint of the recipient. It returns
// the label of the body that the receipt covers.
func (t *turn) verify(r *client.Receipt) (covered string) {
	proof, err := envelope.ParseReceipt(r.Proof.Marshal())
	if err == nil {
		err = proof.VerifySigner(t.ownerOf(r.Mailbox).firstFingerprint)
	}
	if err != nil {
		t.world.Failf("the receipt for %v in %s is not valid: %v", r.ID, r.Mailbox, err)
		return ""
	}
	t.documents.Range(func(label, document any) bool {
		if body := document.([]byte); int64(len(body)) == proof.BodyBytes &&
			proof.VerifyBody(bytes.NewReader(body)) == nil {
			covered = label.(string)
			t.world.Count(receiptVerified)
		}
		return covered == ""
	})
	return covered
}

// settleReceipts collects the receipts of all senders from a healthy cluster. All other mailboxes must be empty.
func (t *turn) settleReceipts() {
	began := time.Now()
	for pause := time.Second; world.Sleep(t.ctx, pause); pause = min(2*pause, 30*time.Second) {
		empty := true
		for _, s := range t.senders {
			n, err := t.collectReceipts(s)
			box, shown := s.receiptMailbox().show(t.ctx)
			empty = empty && err == nil && n == 0 && shown == nil && box != nil && box.Leased == 0
		}
		if empty && !t.model.AwaitsReceipts() || time.Since(began) > receiptPatience {
			t.model.ReceiptsDrained()
			return
		}
	}
}

// receiptPatience is how long a healthy cluster may take to store the receipts of messages that have ended.
const receiptPatience = 3 * time.Minute
