// Package audit defines the encoding of the audit log: an [Act], and the [Event] that chains it to the previous event
// with a hash.
//
// Both nodes and clients use the package. It must not depend on how events are stored or on permissions.
package audit

import (
	"crypto/sha256"
	"errors"
	"strings"

	"github.com/sealmq/sealmq/internal/codec"
)

// The kinds of acts. Readers must tolerate unknown kinds.
const (
	GrantAdd        = "grant_add"
	GrantRemove     = "grant_remove"
	Block           = "block"
	Unblock         = "unblock"
	AddressAdd      = "address_add"
	AddressRemove   = "address_remove"
	ConnectionClose = "connection_close"
	Renew           = "renew"
	KeyRevoke       = "key_revoke"
	Retire          = "retire"
	StatementPut    = "statement_put"
	TitleWithdraw   = "title_withdraw"
	MailboxCreate   = "mailbox_create"
	MailboxSet      = "mailbox_set"
	MailboxDelete   = "mailbox_delete"
	MailboxErase    = "mailbox_erase"
	MailboxPurge    = "mailbox_purge"
	MailboxProlong  = "mailbox_prolong"
	MailboxRetry    = "mailbox_retry"
	MailboxRekey    = "mailbox_rekey"
	MessageDelete   = "message_delete"
	DeadDiscard     = "dead_discard"
	DeadRequeue     = "dead_requeue"
	ScheduledCancel = "scheduled_cancel"
	UploadDiscard   = "upload_discard"
	RetainedDiscard = "retained_discard"
	BackupInit      = "backup_init"
	BackupSchedule  = "backup_schedule"
	BackupCreate    = "backup_create"
	BackupCancel    = "backup_cancel"
	BackupRestore   = "backup_restore"
	BackupOmit      = "backup_omit"
	BackupOpen      = "backup_open"
	BackupDrill     = "backup_drill"
	Report          = "report"
	KeyRotate       = "key_rotate"
	UpgradeFinish   = "upgrade_finish"
	ClockConfirm    = "clock_confirm"
	NodeRestart     = "node_restart"
	NodeAdmit       = "node_admit"
	NodeAdd         = "node_add"
	NodeRemove      = "node_remove"
	NodeCancel      = "node_cancel"
	NodeMove        = "node_move"
	ClusterSet      = "cluster_set"
	Members         = "members"
	Recover         = "recover"
	Failed          = "failed"  // an act that was logged in advance did not take effect
	Refused         = "refused" // counts requests that were denied permission
	Routine         = "routine" // counts acts that are never refused, such as an owner's on its own mailboxes
)

// The kinds of acts in which an operator reports on backups.
const (
	BackupVerify      = "backup_verify"
	BackupDamage      = "backup_damage"
	BackupKit         = "backup_kit"
	BackupTask        = "backup_task"
	BackupDrillFailed = "backup_drill_failed"
)

// The kinds of acts that concern quotas, metadata and the accounts of people.
const (
	QuotaSet          = "quota_set"
	QuotaRemove       = "quota_remove"
	MetadataErase     = "metadata_erase"
	IssuerSet         = "issuer_set"
	AccountAdd        = "account_add"
	AccountSet        = "account_set"
	AccountReset      = "account_reset"
	AccountRemove     = "account_remove"
	Enrol             = "enrol"
	SignIn            = "sign_in"
	SignInsClear      = "sign_ins_clear"
	CredentialAdd     = "credential_add"
	CredentialRemove  = "credential_remove"
	CredentialReplace = "credential_replace"
)

// The kinds of access records. Each mail group has a chain of them, apart from the audit log.
const (
	Send    = "send"
	Import  = "import"
	Receive = "receive"
	Peek    = "peek"
	Replay  = "replay"
	Export  = "export"
)

// AccessKinds lists all kinds of access records.
var AccessKinds = []string{Send, Import, Receive, Peek, Replay, Export}

// Kinds lists all kinds that this version writes to the audit log.
var Kinds = []string{
	GrantAdd, GrantRemove, Block, Unblock, Renew, MailboxSet, MailboxDelete, MailboxErase, MailboxRekey, DeadDiscard,
	ScheduledCancel, BackupInit, BackupSchedule, BackupCancel, BackupRestore, BackupOpen, KeyRotate, UpgradeFinish,
	NodeRestart, NodeAdmit, Members, Recover, Failed, Refused, Routine, UploadDiscard, ClockConfirm, Retire,
	MailboxPurge, RetainedDiscard, NodeAdd, NodeRemove, NodeCancel, NodeMove, ClusterSet, AddressAdd, AddressRemove,
	BackupDrill, Report, QuotaSet, QuotaRemove, MetadataErase, IssuerSet, AccountAdd, AccountSet, AccountReset,
	AccountRemove, Enrol, SignIn, CredentialAdd, CredentialRemove, CredentialReplace, TitleWithdraw, DeadRequeue,
	BackupCreate, StatementPut, ConnectionClose, BackupOmit, MailboxProlong, KeyRevoke, MailboxRetry,
	MailboxCreate, BackupVerify, BackupDamage, BackupKit, BackupTask, BackupDrillFailed, SignInsClear, MessageDelete,
}

// With these limits, an act fits into the 1 KiB that one node may ask of another.
const (
	principalBytes = 96
	kindBytes      = 32
	subjectBytes   = 255
	DetailBytes    = 512

	version = 1
)

// ErrVersion means that an event is from a newer version.
var ErrVersion = errors.New("this event requires a newer version of SealMQ")

var errText = errors.New("an audit event contains text that is not printable ASCII")

// Act is an audited action.
type Act struct {
	Principal string // who requested the action; "" if it was not a client
	Kind      string
	Subject   string   // the affected principal, node or destination
	Mailbox   [16]byte // the [NameHash] of the affected mailbox
	Count     uint64   // the number of messages, refusals or routine acts
	Detail    string   // human-readable; never contains a mailbox name
}

// NameHash returns the hash that the log stores in place of a mailbox name, which must not outlast an erasure.
func NameHash(mailbox string) [16]byte {
	sum := sha256.Sum256(codec.PAE("sealmq/audit-name/v1", []byte(mailbox)))
	return [16]byte(sum[:])
}

// Append appends the encoded act to dst. It truncates long texts and replaces bytes that are unsafe in a terminal.
func (a *Act) Append(dst []byte) []byte {
	dst = appendText(appendText(dst, a.Principal, principalBytes), a.Kind, kindBytes)
	dst = append(appendText(dst, a.Subject, subjectBytes), a.Mailbox[:]...)
	return appendText(codec.AppendUvarint(dst, a.Count), a.Detail, DetailBytes)
}

// Read reads what Append wrote.
func (a *Act) Read(r *codec.Reader) {
	*a = Act{
		Principal: readText(r, principalBytes), Kind: readText(r, kindBytes), Subject: readText(r, subjectBytes),
		Mailbox: r.Array16(), Count: r.Uvarint(), Detail: readText(r, DetailBytes),
	}
}

func unprintable(r rune) bool { return r < ' ' || r > '~' }

func appendText(dst []byte, text string, limit int) []byte {
	b := []byte(text[:min(len(text), limit)])
	for i, c := range b {
		if unprintable(rune(c)) {
			b[i] = '?'
		}
	}
	return codec.AppendBytes(dst, b)
}

func readText(r *codec.Reader, limit int) string {
	text := string(r.Bytes(limit))
	if strings.ContainsFunc(text, unprintable) {
		r.Fail(errText)
	}
	return text
}

// Event is an act with its position in the log.
type Event struct {
	Number     uint64 // starts at 1
	TimeMillis int64
	Previous   [32]byte // the hash of the previous event; zero for the first
	Act
}

// Append appends the event.
func (e *Event) Append(dst []byte) []byte {
	dst = codec.AppendU64(codec.AppendU64(append(dst, version), e.Number), uint64(e.TimeMillis))
	return e.Act.Append(append(dst, e.Previous[:]...))
}

// Parse reads what [Event.Append] wrote.
func Parse(b []byte) (Event, error) {
	r := codec.NewReader(b)
	if r.U8() != version {
		r.Fail(ErrVersion)
	}
	e := Event{Number: r.U64(), TimeMillis: int64(r.U64()), Previous: r.Array32()}
	e.Read(&r)
	return e, r.Done()
}

// Hash returns the hash of an encoded event. Through the chain, it also covers all earlier events.
func Hash(event []byte) [32]byte { return sha256.Sum256(codec.PAE("sealmq/audit/v1", event)) }
