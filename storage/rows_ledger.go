package storage

import (
	"cmp"
	"crypto/sha256"
	"net/netip"

	"github.com/sealmq/sealmq/internal/codec"
)

// Ledger is the head of the ledger, which lists what a restore must not undo.
type Ledger struct {
	Entries uint64
	// Key encrypts the ledger entries at the backup destination. It is zero until backups are set up, and never changes
	// afterwards. Anyone who can decrypt a backup can therefore decrypt the entries that were written after it.
	Key [32]byte
	// FirstGroups is the number of mail groups that the cluster was created with, and Groups is its present number.
	// Both are 0 until a restore changes the number.
	FirstGroups, Groups uint16
}

// groupsVersion is the version of the ledger's rows that end with numbers of groups.
const groupsVersion = rowVersion + 1

// ledgerVersion returns the version of a ledger row, which depends on whether it records a number of groups.
func ledgerVersion(groups uint16) byte {
	if groups == 0 {
		return rowVersion
	}
	return groupsVersion
}

func (l *Ledger) append(dst []byte) []byte {
	dst = append(codec.AppendUvarint(append(dst, ledgerVersion(l.Groups)), l.Entries), l.Key[:]...)
	if l.Groups == 0 {
		return dst
	}
	return codec.AppendU16(codec.AppendU16(dst, l.FirstGroups), l.Groups)
}

func (l *Ledger) decode(row []byte) error {
	r := codec.NewReader(row)
	v := readVersion(&r, rowVersion, groupsVersion)
	*l = Ledger{Entries: r.Uvarint(), Key: r.Array32()}
	if v == groupsVersion {
		l.FirstGroups = r.U16()
		l.Groups = r.U16()
		if l.FirstGroups == 0 || l.Groups <= l.FirstGroups {
			r.Fail(errValue)
		}
	}
	return wrapDamaged("ledger", r.Done())
}

// LedgerKind is the type of a ledger entry.
type LedgerKind uint8

const (
	LedgerErasure LedgerKind = 1
	LedgerGrant   LedgerKind = 2 // a grant was removed
	LedgerBlock   LedgerKind = 3

	LedgerAddresses LedgerKind = 4 // an address rule was changed
	LedgerPerson    LedgerKind = 5 // an account was removed, or has lost a credential or a role

	LedgerWithdrawal LedgerKind = 6 // a title or a signed name was withdrawn
	LedgerRecording  LedgerKind = 7 // the access records of a mailbox were turned on or off
	LedgerRevocation LedgerKind = 8 // a key was revoked
)

// LedgerEntry is an erasure or a loss of access that a restore must not undo.
type LedgerEntry struct {
	Number     uint64 // from 1
	Kind       LedgerKind
	TimeMillis int64
	Principal  string // who performed the action

	Group   uint16 // of an erasure
	Mailbox [16]byte
	// Groups is the number of mail groups of the cluster that made the erasure. It is 0 if that cluster still had the
	// number that it was created with.
	Groups uint16

	Grant [8]byte // that was removed

	Subject      string // of a block, an address rule, an account, a title or a revocation
	BeforeMillis int64
	Ranges       string // of the rule after the change, from [AppendIPRanges]; a string keeps entries comparable

	Person  [8]byte // the ID of an account, and its version, before the change
	Version uint64
	Role    uint8 // after the change; 0 if the account was removed

	Withdrawal Withdrawal
	Recording  Recording

	Revocation Revocation
	Successor  string // the signed name that replaces a revoked identity key, if any
}

// Recording is a change of a mailbox's audit setting. Clients choose IDs, so it takes the time of creation too to
// identify the mailbox.
type Recording struct {
	Mailbox       [16]byte
	CreatedMillis int64
	On            bool
}

// Append appends the fields of the change.
func (c *Recording) Append(dst []byte) []byte {
	dst = appendInts(append(dst, c.Mailbox[:]...), c.CreatedMillis)
	if c.On {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// ReadRecording reads what [Recording.Append] wrote.
func ReadRecording(r *codec.Reader) Recording {
	return Recording{r.Array16(), int64(r.Uvarint()), r.Length(1) == 1}
}

// IPRanges returns the ranges of an entry for an address rule.
func (e *LedgerEntry) IPRanges() []netip.Prefix {
	r := codec.NewReader([]byte(e.Ranges))
	return ReadIPRanges(&r)
}

// GroupsOf returns the number of mail groups of the cluster that made an erasure. l is the ledger of any incarnation of
// that cluster, and groups is the number of mail groups of that incarnation.
func (l *Ledger) GroupsOf(e *LedgerEntry, groups int) int {
	return cmp.Or(int(e.Groups), int(l.FirstGroups), groups)
}

// Concerned returns the first and the last of the groups that share slots with the group of an erasure. For example, an
// erasure in group 2 of 4 concerns the groups 4 to 6 of 12, and one in group 5 of 12 concerns group 2 of 4. The
// arguments are those of [Ledger.GroupsOf]. If the erasure's own group does not exist, first is greater than last.
func (l *Ledger) Concerned(e *LedgerEntry, groups int) (first, last uint16) {
	group := int(e.Group)
	then := l.GroupsOf(e, groups)
	if group < 1 || group > then {
		return 1, 0
	}
	return uint16((group-1)*groups/then + 1), uint16((group*groups + then - 1) / then)
}

// Append appends the entry's row.
func (e *LedgerEntry) Append(dst []byte) []byte {
	dst = codec.AppendUvarint(append(dst, ledgerVersion(e.Groups), byte(e.Kind)), e.Number)
	dst = codec.AppendBytes8(appendInts(dst, e.TimeMillis), []byte(e.Principal))
	switch e.Kind {
	case LedgerErasure:
		dst = append(codec.AppendU16(dst, e.Group), e.Mailbox[:]...)
		if e.Groups == 0 {
			return dst
		}
		return codec.AppendU16(dst, e.Groups)
	case LedgerGrant:
		return append(dst, e.Grant[:]...)
	case LedgerAddresses:
		return append(codec.AppendBytes8(dst, []byte(e.Subject)), e.Ranges...)
	case LedgerPerson:
		dst = append(codec.AppendBytes8(dst, []byte(e.Subject)), e.Person[:]...)
		return append(codec.AppendUvarint(dst, e.Version), e.Role)
	case LedgerWithdrawal:
		return e.Withdrawal.Append(codec.AppendBytes8(dst, []byte(e.Subject)))
	case LedgerRecording:
		return e.Recording.Append(dst)
	case LedgerRevocation:
		return codec.AppendBytes(e.Revocation.Append(dst), []byte(e.Successor))
	default:
		return appendInts(codec.AppendBytes8(dst, []byte(e.Subject)), e.BeforeMillis)
	}
}

// Decode reads what Append wrote.
func (e *LedgerEntry) Decode(row []byte) error {
	r := codec.NewReader(row)
	v := readVersion(&r, rowVersion, groupsVersion)
	*e = LedgerEntry{
		Kind: LedgerKind(r.U8()), Number: r.Uvarint(), TimeMillis: int64(r.Uvarint()), Principal: string(r.Bytes8()),
	}
	switch e.Kind {
	case LedgerErasure:
		e.Group = r.U16()
		e.Mailbox = r.Array16()
		if v == groupsVersion {
			e.Groups = r.U16()
		}
	case LedgerGrant:
		copy(e.Grant[:], r.Take(len(e.Grant)))
	case LedgerBlock:
		e.Subject = string(r.Bytes8())
		e.BeforeMillis = int64(r.Uvarint())
	case LedgerAddresses:
		e.Subject = string(r.Bytes8())
		e.Ranges = string(AppendIPRanges(nil, ReadIPRanges(&r)))
	case LedgerPerson:
		e.Subject = string(r.Bytes8())
		e.Person = r.Array8()
		e.Version = r.Uvarint()
		e.Role = r.U8()
	case LedgerWithdrawal:
		e.Subject = string(r.Bytes8())
		e.Withdrawal = ReadWithdrawal(&r)
	case LedgerRecording:
		e.Recording = ReadRecording(&r)
	case LedgerRevocation:
		e.Revocation = ReadRevocation(&r)
		e.Subject = e.Revocation.Subject
		e.Successor = string(r.Bytes(len(row)))
	default:
		r.Fail(errValue)
	}
	if v != ledgerVersion(e.Groups) {
		r.Fail(errValue)
	}
	return wrapDamaged("entry of the ledger", r.Done())
}

// PutLedger writes the head of the ledger.
func (b *Batch) PutLedger(l *Ledger) {
	b.v = l.append(b.v[:0])
	b.set(b.key(tableLedger))
}

// PutLedgerEntry writes an entry of the ledger.
func (b *Batch) PutLedgerEntry(e *LedgerEntry) {
	b.v = e.Append(b.v[:0])
	b.set(b.key(tableLedger).u64(e.Number))
}

// LedgerHead returns the head of the ledger.
func (r Reader) LedgerHead() (l Ledger, err error) {
	err = ignoreNotFound(getRow(r.state, r.key(nil, tableLedger), l.decode))
	return l, err
}

// Ledger calls fn with the ledger entries whose numbers are at or above from.
func (r Reader) Ledger(from uint64, fn func(*LedgerEntry) error) error {
	return r.scan(r.key(nil, tableLedger).u64(from), r.key(nil, tableLedger+1), func(_, row []byte) error {
		var e LedgerEntry
		if err := e.Decode(row); err != nil {
			return err
		}
		return fn(&e)
	})
}

// ErasedName is the hash that is retained in place of an erased mailbox's name.
type ErasedName [32]byte

// ErasedNameOf hashes the name of a mailbox.
func ErasedNameOf(mailbox [16]byte, name string) ErasedName {
	return sha256.Sum256(codec.PAE("sealmq/erased-name/v1", mailbox[:], []byte(name)))
}

func (n *ErasedName) append(dst []byte) []byte { return append(append(dst, rowVersion), n[:]...) }

func (n *ErasedName) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	*n = r.Array32()
	return wrapDamaged("erased name", r.Done())
}

// PutErasedName writes the hashed name of an erased mailbox.
func (b *Batch) PutErasedName(group uint16, mailbox [16]byte, name ErasedName) {
	b.v = name.append(b.v[:0])
	b.set(b.key(tableErasedName).u16(group).bytes(mailbox[:]))
}

// ErasedName returns the hashed name of an erased mailbox. It is zero if the erasure was applied by a restore.
func (r Reader) ErasedName(group uint16, mailbox [16]byte) (name ErasedName, err error) {
	err = ignoreNotFound(getRow(r.state, r.key(nil, tableErasedName).u16(group).bytes(mailbox[:]), name.decode))
	return name, err
}
