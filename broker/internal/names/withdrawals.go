package names

import (
	"fmt"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// A withdrawal covers the titles that say the same as the withdrawn one, and were first given by the time that it was
// issued. A renewal keeps the time at which its title was first given, so it is covered too. The organisation has
// signed both times, and no clock is compared with another.

// maxOwnWithdrawals limits the withdrawals that a service records about itself. It can sign titles with any key, and
// withdrawals stay.
const maxOwnWithdrawals = 1024

// withdrawalOf returns the row that records the withdrawal of a title.
func withdrawalOf(title *org.Statement) storage.Withdrawal {
	return storage.Withdrawal{
		Title:  storage.TitleHash(title.Subject, title.Resource),
		Signer: title.Signer.Key, Endorsement: string(title.Signer.Endorsement),
		SinceMillis: title.Since.UnixMilli(), IssuedMillis: max(title.Issued.UnixMilli(), 0),
	}
}

// coveredThrough returns the time after which a title would have to begin to escape these withdrawals of it, or 0 if
// none covers it. After its organisation has lost a key, or replaced it twice, a title is known by its beginning alone.
func coveredThrough(withdrawals []storage.Withdrawal, title *org.Statement) (millis int64) {
	since := title.Since.UnixMilli()
	for _, w := range withdrawals {
		through := max(w.SinceMillis, w.IssuedMillis)
		signer := org.Signer{Key: w.Signer, Endorsement: []byte(w.Endorsement)}
		if since == w.SinceMillis || since <= through && areAdjacent(signer, title.Signer) {
			millis = max(millis, through)
		}
	}
	return millis
}

// areAdjacent reports whether two signers are the same, or one is the successor of the other.
func areAdjacent(a, b org.Signer) bool { return a.SpeaksFor(b.Key) || b.SpeaksFor(a.Key) }

// readWithdrawals returns the recorded withdrawals for the subject and resource of a current title. It returns none for
// a signed name, or for a past title, which entitles nobody.
func (st *Statements) readWithdrawals(statement *org.Statement) ([]storage.Withdrawal, error) {
	if statement.Kind != org.Title || !statement.Ended.IsZero() {
		return nil, nil
	}
	return st.control.Rows().Withdrawals(statement.Subject, statement.Resource)
}

// isWithdrawn reports whether a stored statement must not be shown. A restore, or an upload at the moment of the
// withdrawal, leaves the row of a withdrawn title.
func (st *Statements) isWithdrawn(statement *org.Statement) (bool, error) {
	withdrawals, err := st.readWithdrawals(statement)
	return coveredThrough(withdrawals, statement) > 0, err
}

// recordWithdrawal adds the withdrawal of a title to the change, unless it is among the recorded ones.
func (c *Change) recordWithdrawal(title *org.Statement, recorded []storage.Withdrawal) {
	command := machine.TitleWithdraw{Principal: c.author, Subject: title.Subject, Withdrawal: withdrawalOf(title)}
	if !slices.Contains(recorded, command.Withdrawal) && !slices.Contains(c.Withdrawals, command) {
		c.Withdrawals = append(c.Withdrawals, command)
		c.addAuditEvent(audit.TitleWithdraw, title)
	}
}

// withdrawName records that a signed name is not to be renewed. Only a restore reads that. Nodes go on showing the name
// until it expires, because stored messages need it.
func (c *Change) withdrawName(name *org.Statement) error {
	recorded, err := c.statements.control.Rows().Withdrawals(name.Subject, "")
	c.recordWithdrawal(name, recorded)
	return err
}

// MatchWithdrawn returns a function that reports whether one of these withdrawals covers a title or a signed name.
func MatchWithdrawn(all []storage.Withdrawal) func(*org.Statement) bool {
	byTitle := map[[16]byte][]storage.Withdrawal{}
	for _, w := range all {
		byTitle[w.Title] = append(byTitle[w.Title], w)
	}
	return func(s *org.Statement) bool {
		return coveredThrough(byTitle[storage.TitleHash(s.Subject, s.Resource)], s) > 0
	}
}

// checkOwnWithdrawals returns an error if the author would exceed maxOwnWithdrawals.
func (c *Change) checkOwnWithdrawals() error {
	if !slices.ContainsFunc(c.Withdrawals, func(w machine.TitleWithdraw) bool { return w.Subject == c.author }) {
		return nil
	}
	recorded, err := c.statements.control.Rows().Withdrawals(c.author, "")
	if len(recorded)+len(c.Withdrawals) > maxOwnWithdrawals {
		return refusal(wire.CodeFull, "a service can withdraw at most %d of its own titles: ask an operator to "+
			"withdraw further ones", maxOwnWithdrawals)
	}
	return err
}

// earlyWithdrawalDetail is the detail of the audit event for a withdrawal below feature level 5.
const earlyWithdrawalDetail = "resource=%s titles=%d"

// earlyWithdrawals has the withdrawals from below feature level 5. They have left only an audit event, which
// is kept for as long as a title can last.
type earlyWithdrawals struct {
	mu   sync.Mutex
	read uint64 // the number of the last event that was read
	// millis has the time of the latest event by subject and resource. An event about several titles names only the
	// first, so it has the empty resource here, and counts for all titles of its subject.
	millis map[[2]string]int64
}

// coveredThrough returns the time of the last early withdrawal that may have meant a title, or 0.
func (w *earlyWithdrawals) coveredThrough(control Control, title *org.Statement) (millis int64, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.millis == nil {
		w.millis = map[[2]string]int64{}
	}
	if head := control.Audit(); head.Last > max(w.read, head.Dropped) {
		if err := control.Rows().AuditEvents(max(w.read, head.Dropped)+1, head.Last, w.noteEvent); err != nil {
			return 0, err
		}
	}
	millis = max(w.millis[[2]string{title.Subject, title.Resource}], w.millis[[2]string{title.Subject, ""}])
	if title.Since.UnixMilli() > millis {
		return 0, nil
	}
	return millis, nil
}

// noteEvent parses an audit event, and records its time if it is an early withdrawal. The caller holds the lock.
func (w *earlyWithdrawals) noteEvent(event []byte) error {
	e, err := audit.Parse(event)
	if err != nil {
		return err
	}
	w.read = e.Number
	if e.Kind != audit.TitleWithdraw {
		return nil
	}
	var resource string
	var titles int
	if _, err := fmt.Sscanf(e.Detail, earlyWithdrawalDetail, &resource, &titles); err != nil {
		return nil // This withdrawal has a row.
	}
	if titles > 1 {
		resource = ""
	}
	key := [2]string{e.Subject, resource}
	w.millis[key] = max(w.millis[key], e.TimeMillis)
	return nil
}

// withdrawnThrough is [coveredThrough] for an uploaded statement, and also knows the early withdrawals. Those did not
// mean a title that is still stored. A service can store a look-alike, so its own upload needs the same organisation.
func (c *Change) withdrawnThrough(s *org.Statement, recorded []storage.Withdrawal, stored []storedStatement,
) (millis int64, err error) {
	isStored := func(old storedStatement) bool {
		return old.SaysSame(s) && old.Since.Equal(s.Since) &&
			(s.Subject != c.author || areAdjacent(old.Signer, s.Signer))
	}
	if s.Kind == org.Title && s.Ended.IsZero() && !slices.ContainsFunc(stored, isStored) {
		millis, err = c.statements.early.coveredThrough(c.statements.control, s)
	}
	return max(millis, coveredThrough(recorded, s)), err
}
