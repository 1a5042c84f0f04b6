package envelope

import "github.com/sealmq/sealmq/internal/lineage"

// The labels of everything that this package signs, derives or authenticates. A label serves one purpose and must never
// be reused for another.
const (
	labelIdentityFile = "sealmq/identity-file/v1"
	labelEpochFile    = "sealmq/epoch-key-file/v1"
	labelFingerprint  = "sealmq/fingerprint/v1"
	labelDedupKey     = "sealmq/dedup-key/v1"
	labelKeyedID      = "sealmq/keyed-id/v1"
	labelBodyTag      = "sealmq/body-tag/v1"
	labelLargeBodyTag = "sealmq/large-body-tag/v1"
	labelStepSource   = "sealmq/step-source/v1"
	labelStep         = "sealmq/step/v1"

	labelStatement  = "sealmq/identity-statement/v1"
	labelEpochKeyID = "sealmq/epoch-key-id/v1"
	labelKeyRecord  = lineage.LabelKeyRecord
	labelLife       = lineage.LabelTTL
	labelExtension  = "sealmq/key-extension/v1"
	labelExport     = "sealmq/export/v1"
	labelKeyringKey = "sealmq/kept-keys-key/v1"
	labelKeyring    = "sealmq/kept-keys/v1"   // AAD
	labelFormer     = "sealmq/former-keys/v1" // AAD

	labelDataKey        = "sealmq/data-key/v1" // AAD
	labelKeptMessageKey = "sealmq/kept-message-key/v1"

	labelMailboxLabels = "sealmq/mailbox-labels/v1"

	labelIdentitySealed = "sealmq/identity-file-sealed/v1" // AAD

	labelSession    = "sealmq/session/v1"      // HPKE info
	labelInitKey    = "sealmq/init-key/v1"     // export context of k_init
	labelInit       = "sealmq/session-init/v1" // AAD of the sealed part of a session
	labelSessionSig = "sealmq/session-sig/v1"
	labelSessionID  = "sealmq/session-id/v1"
	labelMessageKey = "sealmq/msg-key/v1" // export context of k_msg

	labelShared = "sealmq/shared-body/v1" // AAD

	labelReceipt        = "sealmq/receipt/v1"
	labelReceiptBody    = "sealmq/receipt-body/v1"
	labelReceiptSalt    = "sealmq/receipt-salt/v1"
	labelReceiptConsent = "sealmq/receipt-consent/v1"
	labelDigestKey      = "sealmq/digest-key/v1" // export context and HKDF info of k_digest
	labelErrorKey       = "sealmq/error-key/v1"  // export context and HKDF info of k_error
	labelError          = "sealmq/error/v1"      // AAD

	labelMessage    = "sealmq/m/v1"   // AAD of a message
	labelMessageSig = "sealmq/msg/v1" // per-message signature
)
