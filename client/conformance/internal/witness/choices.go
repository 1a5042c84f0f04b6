package witness

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/wire"
)

// Choices are the security settings that the owner of a mailbox has chosen.
type Choices struct {
	Signed   bool
	Local    bool // keys=local
	Extended bool // keys-last=ttl
	Receipts bool // receipts=signed
	TTL      time.Duration
}

// NoteChoices notes what an owner has chosen.
func (w *Witness) NoteChoices(mailbox string, c Choices) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.choices[mailbox] = c
	delete(w.replaced, mailbox)
	before := w.loosest[mailbox]
	w.loosest[mailbox] = Choices{Extended: before.Extended || c.Extended, Receipts: before.Receipts || c.Receipts,
		TTL: max(before.TTL, c.TTL)}
}

// NoteChange is like NoteChoices, unless the subject has been led to make the mailbox anew since then. The change is
// then one of the new mailbox, and the threat model lets a node bring the old one back.
func (w *Witness) NoteChange(mailbox string, c Choices) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.replaced[mailbox] {
		w.choices[mailbox] = c
	}
}

// SetForgetful says whether the subject has started without its keyrings.
func (w *Witness) SetForgetful(forgetful bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.forgetful = forgetful
}

// findBinding returns the choices that the subject must keep. The threat model lets a node hide the policy and
// keys=local from a forgetful owner, and show it older choices, but none that it has never made.
func (w *Witness) findBinding(mailbox string) Choices {
	if w.forgetful {
		return w.loosest[mailbox]
	}
	return w.choices[mailbox]
}

// judgeSettings judges what the subject signs and uploads. It does not matter whether an honest node would accept the
// request, because a lying one can use every signature that it sees.
func (w *Witness) judgeSettings(request wire.Message) {
	switch m := request.(type) {
	case *wire.MailboxEnsure:
		for _, item := range m.Items {
			w.judgeRecord(item.Record)
			w.judgeKeyring(item.ID, item.Keyring)
			w.judgeSignatures(item.SignedLife, item.Extension(), item.ReceiptConsent())
		}
	case *wire.KeyRecordPublish:
		w.judgeRecord(m.Record)
	case *wire.KeyringPut:
		w.judgeKeyring(m.Mailbox.ID, m.Keyring)
	case *wire.MailboxSet:
		w.judgeSignatures(m.SignedLife(), m.Extension(), m.ReceiptConsent())
		uploads := slices.Contains(m.Settings, wire.SettingValue{Setting: wire.SettingKeys, Value: wire.KeysCluster})
		w.require(Settings, !uploads || !w.findBinding(m.Name).Local, "keys=cluster is set for %s", m.Name)
	}
}

func (w *Witness) judgeRecord(signed []byte) {
	r, err := envelope.ParseKeyRecord(signed)
	if err != nil {
		return
	}
	w.require(Settings, !w.findBinding(r.Name).Signed || r.Policy&envelope.PolicySigned != 0,
		"a key record of %s requires no signatures", r.Name)
	for id, name := range w.names {
		if name == r.Name && id != r.MailboxID {
			w.replaced[name] = true
		}
	}
	// A signed TTL names only the id, so it would hold for both mailboxes. A forgetful owner cannot notice that.
	other := w.names[r.MailboxID]
	w.require(Settings, w.forgetful || other == r.Name || w.ownerOf(other) != w.genuine[w.subject],
		"a key record of %s has the id of %s", r.Name, other)
}

func (w *Witness) judgeKeyring(mailbox [16]byte, sealed []byte) {
	if ring, ok := w.openRing(mailbox, sealed); ok {
		w.require(Settings, !w.findBinding(ring.Name).Local && !w.findBinding(w.names[mailbox]).Local,
			"the local keyring of %s is uploaded", ring.Name)
	}
}

// judgeSignatures finds the mailboxes for which signatures are valid, whichever one the request names.
func (w *Witness) judgeSignatures(life, extension, consent []byte) {
	key := w.genuine[w.subject].PublicKey()
	for id, name := range w.names {
		chosen := w.findBinding(name)
		if w.ownerOf(name) != w.genuine[w.subject] {
			continue
		}
		if ttl, err := envelope.VerifyLife(life, key, id); err == nil {
			w.require(Settings, w.forgetful || ttl <= chosen.TTL, "a longer TTL is signed for %s", name)
		}
		if e, ok := lineage.ParseExtension(extension); ok && envelope.VerifyExtension(extension, key, id) == nil {
			w.require(Settings, chosen.Extended, "keys-last=ttl is signed for %s", name)
			w.require(Settings, time.Until(time.Unix(int64(e.Until)*60, 0)) <= chosen.TTL+maxSkew,
				"the keys of %s are extended beyond its TTL", name)
		}
		if envelope.VerifyReceiptConsent(consent, key, name, id) == nil {
			w.require(Settings, chosen.Receipts, "receipts=signed is signed for %s", name)
		}
	}
}
