package machine

import (
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// auditBounds limits the audit log. One principal cannot fill the log within its retention period, and so cannot push
// out older events.
type auditBounds struct {
	chainBounds
	// A principal may add allowance events at once, and gets one back each minute. Once it has used routine of them,
	// what it does to its own mailboxes is only counted.
	allowance, routine int64
}

var auditKeeps = auditBounds{
	chainBounds: chainBounds{events: 1_000_000, days: 400}, allowance: 100_000, routine: 10_000,
}

// countedMillis is the time that refusals and routine acts are counted over.
const countedMillis = 60 * minuteMillis

// Audit records an action in the audit log. It is not needed for commands of the control group, which write their own
// events.
type Audit struct {
	Act audit.Act
	// Routine marks an owner's action on its own mailbox. Such an action is never refused.
	Routine bool
	// Members is the index of the membership configuration that Act describes, or 0. Each configuration gets one event.
	Members uint64
	// Recording is set if the act changes the audit setting of a mailbox. The ledger gets it together with the event.
	Recording *storage.Recording
}

// The flags of an [Audit].
const auditRoutine, auditRecording = 1, 2

// Append appends the command to an entry.
func (c *Audit) Append(dst []byte) []byte {
	return frame(c.AppendFields(begin(dst, KindAudit)), len(dst))
}

// AppendFields appends only the fields of the command, in the form that nodes use to forward it.
func (c *Audit) AppendFields(dst []byte) []byte {
	var flags byte
	var recording []byte
	if c.Routine {
		flags = auditRoutine
	}
	if c.Recording != nil {
		flags |= auditRecording
		recording = c.Recording.Append(nil)
	}
	return append(codec.AppendUvarint(append(c.Act.Append(dst), flags), c.Members), recording...)
}

// ReadFields reads what AppendFields wrote.
func (c *Audit) ReadFields(r *codec.Reader) {
	c.Act.Read(r)
	flags := r.Length(auditRoutine | auditRecording)
	c.Routine = flags&auditRoutine != 0
	c.Members = r.Uvarint()
	if flags&auditRecording != 0 {
		c.Recording = new(storage.ReadRecording(r))
	}
}

func (c *Audit) decode(r *codec.Reader, _ *names) { c.ReadFields(r) }

// applyAudit passes an act to the audit log, which may refuse it. It also requests the checks of the backup
// destination that follow a recovery, and enters an accepted cmd.Recording in the ledger.
func (c *Control) applyAudit(cmd *Audit, o *Outcome) {
	if cmd.Recording != nil && c.level < levelRestore {
		o.Code = CodeMalformed // as on a replica that does not know the flag
		return
	}
	c.audit.applyAudit(cmd, o)
	if cmd.Act.Kind == audit.Recover && cmd.Act.Subject != "" { // Only a recovery of this group names a node.
		c.requestReplay()
	}
	if cmd.Act.Kind == audit.Recover {
		c.requestComparison()
	}
	if cmd.Recording != nil && o.Code == CodeOK && cmd.Act.Kind != audit.Failed {
		c.appendToLedger(storage.LedgerEntry{
			Kind: storage.LedgerRecording, Principal: cmd.Act.Principal, Recording: *cmd.Recording,
		})
	}
}

// AuditState is an immutable snapshot of the state of the audit log.
type AuditState struct {
	storage.AuditHead
	// DueMillis is the time after which the next entry of any kind turns pending counts into events. It is 0 if no
	// counts are pending.
	DueMillis int64
}

// Audit returns the state of the audit log after the last applied entry.
func (c *Control) Audit() *AuditState { return c.audit.shown.Load() }

// beginAudit begins the audit log with the grants that were made before there was one.
func (c *Control) beginAudit() {
	if c.level < levelAudit || c.audit.head.Last > 0 {
		return
	}
	for g := range c.grants.List("", [8]byte{}) {
		act := grantAct(g.Grantor, audit.GrantAdd, g)
		act.Detail = "earlier " + act.Detail
		c.audit.appendEvent(act, c.now)
	}
}

// auditLog is the control group's part that keeps the audit log.
type auditLog struct {
	eventChain
	keeps    auditBounds
	accounts map[string]storage.AuditAccount
	counting bool // an account may have counts
	shown    atomic.Pointer[AuditState]
}

func (l *auditLog) open(t *transaction) (err error) {
	l.keeps = auditKeeps
	if err = l.eventChain.open(t, l.keeps.chainBounds); err != nil {
		return err
	}
	l.accounts, err = t.reader.AuditAccounts()
	l.counting = len(l.accounts) > 0
	l.publishState()
	return err
}

// publishState shows other goroutines the head of the audit log, and when its counts are due to become events.
func (l *auditLog) publishState() {
	s := &AuditState{AuditHead: l.head}
	if l.counting {
		s.DueMillis = (l.now/countedMillis + 1) * countedMillis
	}
	l.shown.Store(s)
}

// applyAudit records an act as an event, or refuses it if the principal's allowance is used up. Repeated refusals, and
// routine acts above their limit, are only counted. A change of members is recorded only if it is newer than the last.
func (l *auditLog) applyAudit(c *Audit, o *Outcome) {
	who := c.Act.Principal
	account := l.accounts[who]
	switch {
	case c.Members != 0:
		if c.Members > l.head.Members {
			l.head.Members = c.Members
			l.appendEvent(c.Act, l.now)
		}
		return
	case c.Act.Kind == audit.Refused:
		account.Refused += c.Act.Count
		if account.Told == 0 && c.Act.Count > 0 { // somebody may be looking for it now
			account.Told = c.Act.Count
			l.appendEvent(c.Act, l.now)
		}
	case c.Routine && l.hasUsed(who, l.keeps.routine):
		account.Routine++
	default:
		l.admitAct(c.Act, o)
		return
	}
	l.counting = true
	l.putAccount(who, account)
}

func (l *auditLog) putAccount(principal string, account storage.AuditAccount) {
	l.accounts[principal] = account
	l.batch.PutAuditAccount(principal, &account)
}

// hasUsed reports whether a principal has used up an allowance of that many events, which refills by one a minute.
func (l *auditLog) hasUsed(principal string, events int64) bool {
	return l.accounts[principal].FreeMillis-l.now > (events-1)*minuteMillis
}

// admitAct records an act, or refuses the command if the principal has no allowance left. Nothing is refused while the
// cluster is closed: a restore repeats what the ledger has.
func (l *auditLog) admitAct(act audit.Act, o *Outcome) bool {
	if l.hasUsed(act.Principal, l.keeps.allowance) && !l.restored.Closed {
		o.Code = CodeNoAllowance
		return false
	}
	l.recordAct(act)
	return true
}

// recordAct appends an event without checking the principal's allowance. Use it only for acts that must never be
// refused, and that cannot be repeated without another act that is checked.
func (l *auditLog) recordAct(act audit.Act) {
	if l.level < levelAudit {
		return
	}
	if act.Principal != "" {
		account := l.accounts[act.Principal]
		account.FreeMillis = max(account.FreeMillis, l.now) + minuteMillis
		l.putAccount(act.Principal, account)
	}
	l.appendEvent(act, l.now)
}

// afterTimeAdvanced closes the previous hour and day if replicated time has left them.
func (l *auditLog) afterTimeAdvanced(from int64) {
	if hour := from / countedMillis; hour != l.now/countedMillis {
		l.endHour((hour+1)*countedMillis - 1)
	}
	l.endDay(from)
}

// endHour turns counts into events, with the last moment of their hour, and forgets idle principals.
func (l *auditLog) endHour(lastMillis int64) {
	l.counting = false
	for _, who := range slices.Sorted(maps.Keys(l.accounts)) {
		a := l.accounts[who]
		if more := a.Refused - a.Told; more > 0 {
			l.appendEvent(audit.Act{Principal: who, Kind: audit.Refused, Count: more, Detail: "more this hour"},
				lastMillis)
		}
		if a.Routine > 0 {
			l.appendEvent(audit.Act{Principal: who, Kind: audit.Routine, Count: a.Routine}, lastMillis)
		}
		if a.FreeMillis > l.now {
			l.putAccount(who, storage.AuditAccount{FreeMillis: a.FreeMillis})
		} else {
			delete(l.accounts, who)
			l.batch.DeleteAuditAccount(who)
		}
	}
}

// grantAct describes a grant. Its text is hashed on every replica, so it must never change within a feature level.
func grantAct(principal, kind string, g *storage.Grant) audit.Act {
	var actions []string
	for bit, name := range [...]string{"send", "receive", "ack", "peek", "stat", "manage", "keys", "admin"} {
		if g.Actions&(1<<bit) != 0 {
			actions = append(actions, name)
		}
	}
	act := audit.Act{
		Principal: principal, Kind: kind, Subject: g.Subject,
		Detail: fmt.Sprintf("id=%x actions=%s", g.ID, strings.Join(actions, ",")),
	}
	if rate := g.Limits.Messages; rate.Count > 0 {
		act.Detail += fmt.Sprintf(" rate=%d/%ds", rate.Count, rate.PerSeconds)
	}
	if rate := g.Limits.Bytes; rate.Count > 0 {
		act.Detail += fmt.Sprintf(" bytes=%d/%ds", rate.Count, rate.PerSeconds)
	}
	if isPattern(g.Resource) {
		act.Detail += " on=" + g.Resource
	} else {
		act.Mailbox = audit.NameHash(g.Resource)
	}
	return act
}

// chainBounds are the maximum number of events in a chain, and the days for which it keeps them.
type chainBounds struct {
	events uint64
	days   int
}

// eventChain is a hash chain of events in a group's rows: the audit log of the control group, or the access records of
// a mail group.
type eventChain struct {
	*transaction
	bounds    chainBounds
	head      storage.AuditHead
	headDirty bool // the head, since the last write
}

func (l *eventChain) open(t *transaction, bounds chainBounds) (err error) {
	l.transaction = t
	l.bounds = bounds
	l.head, err = t.reader.AuditHead()
	return err
}

func (l *eventChain) writeHead() {
	if l.headDirty {
		l.headDirty = false
		l.batch.PutAuditHead(&l.head)
	}
}

// appendEvent adds an act to the hash chain under the next number, and deletes the oldest events if there are too many.
func (l *eventChain) appendEvent(act audit.Act, timeMillis int64) {
	l.head.Last++
	event := (&audit.Event{Number: l.head.Last, TimeMillis: timeMillis, Previous: l.head.Hash, Act: act}).Append(nil)
	l.head.Hash = audit.Hash(event)
	l.headDirty = true
	l.batch.PutAuditEvent(l.head.Last, event)
	if l.head.Last > l.bounds.events {
		l.dropEvents(l.head.Last - l.bounds.events)
	}
}

// dropEvents deletes the events up to and including the number through.
func (l *eventChain) dropEvents(through uint64) {
	if l.head.Dropped < through {
		l.batch.DeleteAuditEvents(l.head.Dropped+1, through)
		l.head.Dropped = through
	}
}

// endDay deletes the events of the oldest day if a new day has begun since from. It counts changes of the day and not
// days, so that a clock that leaps ahead does not empty the chain.
func (l *eventChain) endDay(from int64) {
	if l.head.Last == 0 || from/dayMillis == l.now/dayMillis {
		return
	}
	l.head.Days = append(l.head.Days, l.head.Last)
	l.headDirty = true
	if len(l.head.Days) > l.bounds.days {
		l.dropEvents(l.head.Days[0])
		l.head.Days = l.head.Days[1:]
	}
}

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

// recordReading writes to the access log that a principal has read some messages, if their mailbox is audited. It
// refuses if the mailbox does not exist.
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

// noteMessages adds sequence numbers to those that recordNoted will write into the next access record.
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
