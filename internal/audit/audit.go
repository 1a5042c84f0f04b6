// Package audit has the bytes of the audit log: an act, and the event that chains it to the one before by a hash.
//
// Nodes and clients share it. It must not know where events are kept, or who may do or read what.
package audit

import (
	"crypto/sha256"
	"errors"
	"strings"

	"github.com/sealmq/sealmq/internal/codec"
)

// The kinds of acts. Readers must expect others.
const (
	GrantAdd        = "grant_add"
	GrantRemove     = "grant_remove"
	Block           = "block"
	Unblock         = "unblock"
	Renew           = "renew"
	Retire          = "retire"
	MailboxSet      = "mailbox_set"
	MailboxDelete   = "mailbox_delete"
	MailboxErase    = "mailbox_erase"
	MailboxRekey    = "mailbox_rekey"
	DeadDiscard     = "dead_discard"
	ScheduledCancel = "scheduled_cancel"
	UploadDiscard   = "upload_discard"
	BackupInit      = "backup_init"
	BackupSchedule  = "backup_schedule"
	BackupCancel    = "backup_cancel"
	BackupRestore   = "backup_restore"
	BackupOpen      = "backup_open"
	KeyRotate       = "key_rotate"
	UpgradeFinish   = "upgrade_finish"
	ClockConfirm    = "clock_confirm"
	NodeRestart     = "node_restart"
	NodeAdmit       = "node_admit"
	Members         = "members"
	Recover         = "recover"
	Failed          = "failed"  // an act that was written ahead has not happened
	Refused         = "refused" // counts requests that lacked a right
	Routine         = "routine" // counts acts of an owner on its own mailboxes
)

// Kinds are all kinds that this version writes.
var Kinds = []string{
	GrantAdd, GrantRemove, Block, Unblock, Renew, MailboxSet, MailboxDelete, MailboxErase, MailboxRekey, DeadDiscard,
	ScheduledCancel, BackupInit, BackupSchedule, BackupCancel, BackupRestore, BackupOpen, KeyRotate, UpgradeFinish,
	NodeRestart, NodeAdmit, Members, Recover, Failed, Refused, Routine, UploadDiscard, ClockConfirm, Retire,
}

// With these limits, an act fits into the 1 KiB that one node may ask of another.
const (
	principalBytes = 96
	kindBytes      = 32
	subjectBytes   = 255
	detailBytes    = 512

	version = 1
)

// ErrVersion means that an event is from a newer version.
var ErrVersion = errors.New("only a newer version of SealMQ knows this event")

var errText = errors.New("a text of an act is not printable ASCII")

// Act is what somebody has asked for.
type Act struct {
	Principal string // who asked; "" if no client did
	Kind      string
	Subject   string   // the principal, node or destination that it is about
	Mailbox   [16]byte // the [NameHash] of the mailbox that it is about
	Count     uint64   // of messages, refusals or routine acts
	Detail    string   // for people; never names a mailbox
}

// NameHash stands for the name of a mailbox, which the log must not keep beyond an erasure.
func NameHash(mailbox string) [16]byte {
	sum := sha256.Sum256(codec.PAE("sealmq/audit-name/v1", []byte(mailbox)))
	return [16]byte(sum[:])
}

// Append appends the act. It shortens texts to their limits, and replaces what a terminal could not safely show.
func (a *Act) Append(dst []byte) []byte {
	dst = appendText(appendText(dst, a.Principal, principalBytes), a.Kind, kindBytes)
	dst = append(appendText(dst, a.Subject, subjectBytes), a.Mailbox[:]...)
	return appendText(codec.AppendUvarint(dst, a.Count), a.Detail, detailBytes)
}

// Read reads what Append wrote.
func (a *Act) Read(r *codec.Reader) {
	*a = Act{
		Principal: readText(r, principalBytes), Kind: readText(r, kindBytes), Subject: readText(r, subjectBytes),
		Mailbox: r.Array16(), Count: r.Uvarint(), Detail: readText(r, detailBytes),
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

// Event is an act at its place in the log.
type Event struct {
	Number     uint64 // from 1
	TimeMillis int64
	Previous   [32]byte // the hash of the event before; zero for the first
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

// Hash returns the hash of an event's bytes, which covers all events before it.
func Hash(event []byte) [32]byte { return sha256.Sum256(codec.PAE("sealmq/audit/v1", event)) }
