package machine

import (
	"encoding/hex"
	"strconv"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// The bounds of a mail group's access records.
const (
	MaxAccessRecords = 2_000_000
	AccessDays       = 90
)

// Reading is a way to read messages without a lease.
type Reading uint8

// The ways of reading.
const (
	ReadPeek Reading = iota
	ReadReplay
	ReadExport
)

var readingActs = [...]string{ReadPeek: audit.Peek, ReadReplay: audit.Replay, ReadExport: audit.Export}

// Access records that a principal is about to read messages without a lease. It has no effect unless the mailbox has
// the setting [AuditAccess]. Sends, imports and leases write their own records.
type Access struct {
	Principal string
	Mailbox   [16]byte
	Reading   Reading
	Ranges    []SeqRange
}

// Append appends the command to an entry.
func (c *Access) Append(dst []byte) []byte {
	start := len(dst)
	dst = append(appendPrincipal(begin(dst, KindAccess), c.Principal), c.Mailbox[:]...)
	return frame(appendRanges(append(dst, byte(c.Reading)), c.Ranges), start)
}

func (c *Access) decode(r *codec.Reader, n *names) {
	*c = Access{n.read(r), r.Array16(), Reading(r.U8()), readRanges(r, nil)}
	if int(c.Reading) >= len(readingActs) {
		r.Fail(errRange)
	}
}

func (m *Mail) recordReading(c *Access, o *Outcome) {
	if mb, _ := m.findMailbox(c.Mailbox, o); mb != nil && mb.settings.audited {
		for _, r := range c.Ranges {
			m.access.noteMessages(seqSpan{r.First, r.First + uint64(r.Count) - 1})
		}
		m.access.recordNoted(mb.row, c.Principal, readingActs[c.Reading])
	}
}

// Audited reports whether a mailbox has the setting [AuditAccess].
func Audited(row *storage.Mailbox) bool {
	return len(row.Settings) > 0 && SettingsOf(row)[SettingAudit] == AuditAccess
}

// accessLog keeps the access records of a mail group. A command notes the messages of an audited mailbox that it
// stores or leases, and then records them together.
type accessLog struct {
	eventChain
	noted []seqSpan
}

func (l *accessLog) noteMessages(s seqSpan) {
	if n := len(l.noted) - 1; n >= 0 && l.noted[n].last+1 == s.first {
		l.noted[n].last = s.last
	} else {
		l.noted = append(l.noted, s)
	}
}

// recordNoted writes the noted messages as one record, or as several if their numbers do not fit into one. Its text is
// hashed on every replica, so it must never change within a feature level.
func (l *accessLog) recordNoted(mb *storage.Mailbox, principal, kind string) {
	const longestSpan = len(",-") + 2*20
	for rest := l.noted; len(rest) > 0; {
		act := audit.Act{Principal: principal, Kind: kind, Mailbox: audit.NameHash(mb.Name)}
		detail := append(hex.AppendEncode(append(make([]byte, 0, 128), "id="...), mb.ID[:]), " seqs="...)
		for ; len(rest) > 0 && len(detail)+longestSpan <= audit.DetailBytes; rest = rest[1:] {
			if act.Count > 0 {
				detail = append(detail, ',')
			}
			detail = strconv.AppendUint(detail, rest[0].first, 10)
			if rest[0].count() > 1 {
				detail = strconv.AppendUint(append(detail, '-'), rest[0].last, 10)
			}
			act.Count += rest[0].count()
		}
		act.Detail = string(detail)
		l.appendEvent(act, l.now)
	}
	l.noted = l.noted[:0]
}
