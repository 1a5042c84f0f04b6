package names

import (
	"bytes"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/storage"
)

// NeedsUnexpired reports whether a renewal is handed out only for a certificate that has not expired.
func NeedsUnexpired(renewal *pki.Certificate) bool {
	return renewal.Name.Role != pki.Service && renewal.Name.Role != pki.Node && !renewal.IsUnattended()
}

// canRestartWith reports whether a client that starts with a certificate can fetch its renewal at any later time, also
// when former CAs are not trusted any more, or the organisation's key has been replaced once more. Until it has
// fetched the renewal, it must also refuse the same names.
func canRestartWith(shown, renewal *pki.Certificate) bool {
	return shown.Life().Signer == renewal.Life().Signer && haveSameRules(shown, renewal) &&
		(!NeedsUnexpired(renewal) || !shown.Until.Before(renewal.Until))
}

// haveSameRules reports whether two certificates state the same rules for signed names.
func haveSameRules(shown, renewal *pki.Certificate) bool {
	before, _ := org.MembershipOf(shown.X509())
	after, _ := org.MembershipOf(renewal.X509())
	return before.SameRules(after)
}

// HasUrgentRenewal reports whether a renewal of a client's certificate should not wait for the client's daily check.
func (k *Certificates) HasUrgentRenewal(shown *pki.Certificate) bool {
	der := k.control.Renewals().Waiting(shown.PublicKey(), shown.Until.UnixMilli())
	if der == nil {
		return false
	}
	renewed, err := pki.ParseCertificateDER(der)
	return err == nil && !canRestartWith(shown, renewed)
}

// NoteSaved makes sure that the cluster will know whether a client holds its renewal, given the certificate that the
// client starts with. It never waits, and causes a write only if the answer has changed.
func (k *Certificates) NoteSaved(shown *pki.Certificate) {
	row := k.control.Renewals()[storage.Hash16(string(shown.PublicKey()))]
	if row.DER == nil || !row.IsRenewal() {
		return
	}
	command := machine.CertificateSeen{Key: row.Key, UntilMillis: row.UntilMillis, Certificate: row.DER}
	if !bytes.Equal(shown.DER(), row.DER) {
		if renewal, err := pki.ParseCertificateDER(row.DER); err != nil || !canRestartWith(shown, renewal) {
			command.UntilMillis, command.Certificate = shown.Until.UnixMilli(), shown.DER()
		}
	}
	if k.control.Renewals().ChangesHeld(&command) {
		k.enqueue(command)
	}
}
