package api

import (
	"cmp"
	"encoding/hex"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/human"
)

// Receipt is one result of "receipt recv".
type Receipt struct {
	Kind    string `json:"kind"`
	Mailbox string `json:"mailbox"` // empty if the mailbox was deleted
	ID      string `json:"id"`
	Outcome string `json:"outcome"`
	At      Time   `json:"at"`
	// Signed is false if the receipt is only the cluster's word. It then has none of the fields below.
	Signed      bool   `json:"signed"`
	Recipient   string `json:"recipient,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
	File        string `json:"file,omitempty"`
}

// ClustersWord is how the text form labels a receipt that is not signed.
const ClustersWord = "the cluster's word, not a proof"

// ReceiptOf describes a receipt. file is where its proof was saved, if it has one.
func ReceiptOf(r *client.Receipt, file string) Receipt {
	d := Receipt{Kind: "Receipt", Mailbox: r.Mailbox, ID: r.ID.String(), Outcome: string(r.Outcome), At: Time(r.At)}
	if p := r.Proof; p != nil {
		d.Signed, d.Recipient, d.Fingerprint, d.File = true, p.Recipient, envelope.Fingerprint(p.RecipientKey), file
	}
	return d
}

func (d Receipt) Render(p *Page) {
	source := ClustersWord
	if d.Signed {
		source = "signed by " + d.Recipient + ", saved as " + d.File
	}
	p.Line("%s  %s  %s  %s  %s", d.Outcome, cmp.Or(d.Mailbox, "(deleted)"), d.ID, d.At, source)
}

// VerifiedReceipt is the result of "receipt verify".
type VerifiedReceipt struct {
	Kind      string `json:"kind"`
	Recipient string `json:"recipient"`
	// Fingerprint is that of the signing key. It differs from the one that was given if the recipient was rekeyed.
	Fingerprint       string `json:"fingerprint"`
	KeyReplacedAt     Time   `json:"key_replaced_at,omitzero"`
	Sender            string `json:"sender"`
	SenderFingerprint string `json:"sender_fingerprint"`
	Cluster           string `json:"cluster"`
	Mailbox           string `json:"mailbox"`
	MailboxID         string `json:"mailbox_id"`
	ID                string `json:"id"`
	At                Time   `json:"at"`
	BodyBytes         int64  `json:"body_bytes"`
	DocumentVerified  bool   `json:"document_verified"`
}

// VerifiedReceiptOf describes a receipt whose signer was verified.
func VerifiedReceiptOf(r *envelope.Receipt, documentVerified bool) VerifiedReceipt {
	return VerifiedReceipt{
		Kind: "VerifiedReceipt", Recipient: r.Recipient, Fingerprint: envelope.Fingerprint(r.RecipientKey),
		KeyReplacedAt: Time(r.KeyReplaced()), Sender: r.Sender, SenderFingerprint: envelope.Fingerprint(r.SenderKey),
		Cluster: hex.EncodeToString(r.Cluster[:]), Mailbox: r.Mailbox, MailboxID: hex.EncodeToString(r.MailboxID[:]),
		ID: hex.EncodeToString(r.MessageID[:]), At: Time(r.At), BodyBytes: r.BodyBytes,
		DocumentVerified: documentVerified,
	}
}

func (d VerifiedReceipt) Render(p *Page) {
	content := "not checked: to prove the content, add --document FILE"
	if d.DocumentVerified {
		content = "the document is exactly what was acknowledged"
	}
	rows := [][]string{
		{"signed by", d.Recipient + " (" + d.Fingerprint + ")"},
		{"acknowledged", d.At.String() + ", by the signer's clock"},
		{"message", d.ID + ", " + human.Bytes(d.BodyBytes)},
		{"from", d.Sender + " (" + d.SenderFingerprint + ")"},
		{"mailbox", d.Mailbox + " in cluster " + d.Cluster},
		{"content", content},
	}
	if d.KeyReplacedAt != (Time{}) {
		rows = append(rows, []string{"key replaced", d.KeyReplacedAt.String() +
			": if the signing key was stolen, a thief could have backdated this receipt"})
	}
	p.Line("the receipt is valid")
	p.Table(nil, rows)
}
