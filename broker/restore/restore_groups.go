package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/headers"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/release"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// maxEntryBytes is the size at which an amendment applies its pending entry. A leader closes its entries there too.
const maxEntryBytes = 1 << 20

// applier is the state machine of the control group or of a mail group.
type applier interface {
	Apply(entries []machine.Entry, config *machine.Applied, outcomes bool) ([][]machine.Outcome, error)
}

// amendment changes a restored group by applying entries that are in no log. Other nodes get their effect with the
// rows.
type amendment struct {
	group uint16
	rules applier
	rows  storage.Reader
	at    storage.Applied
	entry []byte
	err   error
}

// beginAmendment starts to change a restored group in a new term. It raises the group to the floor, or to the
// backup's level, which a group that the backup omits would lack. It then adds the command that marks the group as
// restored.
func (r *restorer) beginAmendment(group uint16, rules applier) *amendment {
	a := &amendment{group: group, rules: rules, rows: r.stores.Reader(group)}
	a.at, _, a.err = a.rows.Applied()
	a.at.Term++
	a.addCommand((&machine.Raise{Level: max(release.FloorLevel, r.Backup.Summary.Level)}).Append)
	a.applyEntry()
	a.addCommand((&machine.Restored{}).Append)
	return a
}

// addCommand appends a command to the pending entry, and applies the entry once it is full. Replicated time stays that
// of the backup.
func (a *amendment) addCommand(command func([]byte) []byte) {
	if len(a.entry) == 0 {
		a.entry = machine.AppendEntryHeader(nil, 0, 0)
	}
	a.entry = command(a.entry)
	if len(a.entry) > maxEntryBytes {
		a.applyEntry()
	}
}

// applyEntry applies the pending entry to the state machine. It returns the first error of the amendment, after which
// nothing more is applied.
func (a *amendment) applyEntry() error {
	if a.err == nil {
		a.at.Index++
		_, a.err = a.rules.Apply([]machine.Entry{{Index: a.at.Index, Term: a.at.Term, Data: a.entry}}, nil, false)
	}
	a.entry = nil
	return a.err
}

// finish applies the pending entry, and then a configuration with this node as the only member. It returns the last
// applied position. The other nodes are admitted when they have a snapshot.
func (a *amendment) finish(o *Options) (storage.Applied, error) {
	if a.applyEntry() != nil {
		return a.at, a.err
	}
	a.at.Index++
	isOther := func(m raftlog.Member) bool { return m.Node != o.Node }
	alone := slices.DeleteFunc(membership.RaftVoters(o.Members), isOther)
	a.at.ConfigIndex, a.at.Config = a.at.Index, raftlog.Configuration(alone)
	_, err := a.rules.Apply(nil, &a.at, false)
	return a.at, err
}

// restoreControl applies to the restored control group the ledger entries that are newer than the backup. It returns
// the entry after which the group's log must begin, and all mailboxes that were ever erased.
func (r *restorer) restoreControl() (end storage.Applied, erased map[mailboxKey]bool, err error) {
	control, err := machine.OpenControl(r.stores)
	if err != nil {
		return end, nil, err
	}
	a := r.beginAmendment(controlGroup, control)
	a.addCommand(offlineCommand(r.o, audit.BackupRestore,
		fmt.Sprintf("backup=%d at=%s", r.Backup.List.Number, r.now.UTC().Format(time.RFC3339))).Append)
	if err := r.recordOmissions(a); err != nil {
		return end, nil, err
	}
	later, err := laterEntries(a.rows, r.Ledger)
	if err != nil {
		return end, nil, err
	}
	before, err := a.rows.Grants()
	if err != nil {
		return end, nil, err
	}
	head, err := a.rows.LedgerHead()
	if err != nil {
		return end, nil, err
	}
	erased = map[mailboxKey]bool{}
	err = a.rows.Ledger(1, func(e *storage.LedgerEntry) error {
		for group, last := head.Concerned(e, r.o.Groups); group <= last; group++ {
			erased[mailboxKey{group, e.Mailbox}] = true
		}
		return nil
	})
	if err != nil {
		return end, nil, err
	}
	for _, e := range later {
		a.applyEntry()
		a.entry = machine.AppendEntryHeader(nil, min(e.TimeMillis, r.now.UnixMilli()), 0)
		if e.Kind != storage.LedgerErasure {
			a.addCommand(repeatCommand(&e, control.Grants()).Append)
		} else if err := r.repeatErasure(a, &head, &e, erased); err != nil {
			return end, nil, err
		}
	}
	end, err = a.finish(r.o)
	if err != nil {
		return end, nil, err
	}
	r.result.Addresses = control.Grants().Addresses().Sorted()
	r.result.revoked = control.Grants().Revoked()
	r.recorded, err = readRecordings(a.rows)
	return end, erased, cmp.Or(err, r.result.listRights(a.rows, before), r.result.listSigned(a.rows))
}

// listRights fills in the result's grants, blocks and accounts from the restored rows. It divides the backup's grants
// into those that stay and those that the ledger removes.
func (r *Restored) listRights(rows storage.Reader, grants []storage.Grant) error {
	removed := map[[8]byte]bool{}
	err := rows.Ledger(1, func(e *storage.LedgerEntry) error {
		if e.Kind == storage.LedgerGrant {
			removed[e.Grant] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, g := range grants {
		if removed[g.ID] {
			r.Removed = append(r.Removed, g)
		} else {
			r.Grants = append(r.Grants, g)
		}
	}
	r.Blocks, err = rows.Blocks()
	if err != nil {
		return err
	}
	return rows.People("", func(p *storage.Person) error {
		if len(p.Sealed) > 0 {
			r.Enrolled = append(r.Enrolled, storage.Person{Name: p.Name, ID: p.ID, Sealed: slices.Clone(p.Sealed)})
		}
		p.Sealed, p.Invitation = nil, [32]byte{}
		r.People = append(r.People, *p)
		return nil
	})
}

// listSigned fills in the result's certificates, statements and withdrawals from the restored rows.
func (r *Restored) listSigned(rows storage.Reader) error {
	certificates, err := rows.Certificates()
	if err != nil {
		return err
	}
	for _, c := range certificates {
		r.Certificates = append(r.Certificates, c.DER)
	}
	r.Withdrawals, err = rows.AllWithdrawals()
	if err != nil {
		return err
	}
	return rows.Statements(nil, func(_ storage.StatementID, statement []byte) error {
		r.Statements = append(r.Statements, slices.Clone(statement))
		return nil
	})
}

// RevokesTLSKey reports whether the restored cluster refuses a principal's TLS key, given the key's SHA-256.
func (r *Restored) RevokesTLSKey(principal string, key [32]byte) bool {
	return r.revoked.Find(principal, storage.TLSKey, key) != nil
}

// RevokesIdentityKey reports whether the restored cluster refuses a principal's identity key.
func (r *Restored) RevokesIdentityKey(principal string, key [32]byte) bool {
	return r.revoked.Find(principal, storage.IdentityKey, key) != nil
}

// RestoredErasure is an erasure that happened after the backup and that the restore applied from the ledger.
type RestoredErasure struct {
	Name string // empty if the backup does not contain the mailbox
	ID   [16]byte
}

// repeatErasure applies an erasure of the ledger to each group that it concerns, and adds it to erased. The erasure may
// come from an incarnation with more or fewer groups. It has only the mailbox's id, so the name comes from the backup.
func (r *restorer) repeatErasure(a *amendment, head *storage.Ledger, e *storage.LedgerEntry, erased map[mailboxKey]bool,
) error {
	applied, name := false, ""
	for group, last := head.Concerned(e, r.o.Groups); group <= last; group++ {
		erase := machine.Erase{Principal: e.Principal, Group: group, Mailbox: e.Mailbox}
		mb, err := r.stores.Reader(group).MailboxByID(e.Mailbox)
		switch {
		case erased[mailboxKey{group, e.Mailbox}]:
			continue
		case errors.Is(err, storage.ErrNotFound):
			a.addCommand(erase.Append)
		case err != nil:
			return err
		case r.groupOf(mb.Name, head.GroupsOf(e, r.o.Groups)) != e.Group: // another mailbox with the same id
			continue
		default:
			name = mb.Name
			a.addCommand((&machine.EraseNamed{
				Erase: erase, NameHash: storage.ErasedNameOf(mb.ID, name), Audited: audit.NameHash(name),
			}).Append)
		}
		applied = true
		erased[mailboxKey{group, e.Mailbox}] = true
	}
	if applied {
		r.result.Erasures = append(r.result.Erasures, RestoredErasure{name, e.Mailbox})
	}
	return nil
}

// restoreMail restores the heirs of a group of the backup, and returns where their logs begin. It restores them
// together, so that it reads the bodies only once.
func (r *restorer) restoreMail(ctx context.Context, group uint16, erased map[mailboxKey]bool,
) (ends []storage.Applied, err error) {
	var heirs []*amendment
	for id, last := r.heirs.Of(group); id <= last; id++ {
		a, err := r.restoreMailboxes(id, erased)
		if err != nil {
			return nil, err
		}
		heirs = append(heirs, a)
	}
	if err := r.restoreBodies(ctx, group, heirs); err != nil {
		return nil, err
	}
	for _, a := range heirs {
		end, err := a.finish(r.o)
		if err := cmp.Or(err, r.listMailboxes(a.rows)); err != nil {
			return nil, err
		}
		ends = append(ends, end)
	}
	return ends, nil
}

// restoreMailboxes removes the mailboxes of a group that have no secret, and ends its leases without a failure.
func (r *restorer) restoreMailboxes(group uint16, erased map[mailboxKey]bool) (*amendment, error) {
	mail, err := machine.OpenMail(r.stores, group, r.o.MailboxCacheBytes)
	if err != nil {
		return nil, err
	}
	a := r.beginAmendment(group, mail)
	if err := r.resumeReceipts(a, group); err != nil {
		return nil, err
	}
	err = a.rows.Mailboxes(func(mb *storage.Mailbox) error {
		return r.restoreMailbox(a, mb, erased[mailboxKey{group, mb.ID}])
	})
	return a, cmp.Or(err, a.applyEntry(), mail.WriteOut())
}

// listMailboxes adds each mailbox in a group's rows to the result, with its message counts.
func (r *restorer) listMailboxes(rows storage.Reader) error {
	return rows.Mailboxes(func(mb *storage.Mailbox) error {
		s, err := rows.MailboxState(mb.Number)
		restored := RestoredMailbox{Name: mb.Name, Owner: mb.Owner, Delayed: s.Delayed, Dead: s.Dead}
		restored.Retained = s.Features.Retained.Messages
		restored.Ready = s.Ready() + s.Parked.Behind
		r.result.Mailboxes = append(r.result.Mailboxes, restored)
		return err
	})
}

// restoreMailbox deletes a restored mailbox if it has no secret. Otherwise it releases its leases, and turns its access
// records on if the ledger says so.
func (r *restorer) restoreMailbox(a *amendment, mb *storage.Mailbox, erased bool) error {
	if _, err := a.rows.Secret(mb.ID, headers.FirstGeneration); errors.Is(err, storage.ErrNotFound) {
		a.addCommand((&machine.MailboxDelete{Mailbox: mb.ID}).Append)
		if erased {
			r.result.Erased = append(r.result.Erased, mb.Name)
		} else {
			r.result.Deleted = append(r.result.Deleted, mb.Name)
		}
		return nil
	} else if err != nil {
		return err
	}
	r.resumeRecording(a, mb)
	state, err := a.rows.MailboxState(mb.Number)
	if err != nil || state.Leased == 0 {
		return err
	}
	r.result.Released += int64(state.Leased)
	releases, err := machine.PlanReleases(a.rows, mb, "")
	for _, command := range releases {
		a.addCommand(command.Append)
	}
	return err
}
