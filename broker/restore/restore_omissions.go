package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

// LedgerState says what the restore of a backup does with a ledger entry.
type LedgerState string

// The states of a ledger entry.
const (
	LedgerInBackup LedgerState = "in_backup" // the backup already reflects it
	LedgerApplies  LedgerState = "applies"
	LedgerOmitted  LedgerState = "omitted"
)

// LedgerItem is a ledger entry as an operator sees it.
type LedgerItem struct {
	ID      storage.LedgerID
	Entry   storage.LedgerEntry // zero if this version cannot decode it
	State   LedgerState
	Mailbox string // the name of the mailbox that it concerns, if the backup has that mailbox
}

// Describe returns the kind of the entry, and the object that it concerns. It never names a mailbox.
func (i *LedgerItem) Describe() (kind, object string) {
	switch e := &i.Entry; e.Kind {
	case storage.LedgerErasure:
		return "erasure", fmt.Sprintf("%x", e.Mailbox)
	case storage.LedgerGrant:
		return "grant_removal", fmt.Sprintf("%x", e.Grant)
	case storage.LedgerBlock:
		return "block", e.Subject
	case storage.LedgerAddresses:
		return "address_rule", fmt.Sprint(e.Subject, " ", e.IPRanges())
	case storage.LedgerPerson:
		return "account", e.Subject
	case storage.LedgerWithdrawal:
		return "withdrawal", e.Subject
	case storage.LedgerRevocation:
		return "revocation", fmt.Sprintf("%s %s %x", e.Subject, e.Revocation.Kind, e.Revocation.Key[:8])
	case storage.LedgerRecording:
		if e.Recording.On {
			return "audit_on", fmt.Sprintf("%x", e.Recording.Mailbox)
		}
		return "audit_off", fmt.Sprintf("%x", e.Recording.Mailbox)
	}
	return "unknown", ""
}

// Deed returns what the item has in common with those that repeat it, as a recovery does.
func (i *LedgerItem) Deed() storage.LedgerEntry { return actionOf(i.Entry) }

// ListLedger compares the entries at the destination with a backup. It returns each once, the oldest first.
func ListLedger(ctx context.Context, b *backup.Opened, entries [][]byte) (items []LedgerItem, err error) {
	var rows storage.ErasureSearch
	if err := b.ReadRows(ctx, controlGroup, rows.Add); err != nil && !errors.Is(err, storage.ErrStop) {
		return nil, err
	}
	known := newLedgerActions(b.List.Time().UnixMilli())
	for _, e := range slices.Concat(rows.Entries, rows.Others) {
		known.addRow(e)
	}
	listed := map[storage.LedgerID]bool{}
	for _, row := range entries {
		item := LedgerItem{ID: storage.LedgerIDOf(row), State: LedgerApplies}
		if listed[item.ID] {
			continue
		}
		listed[item.ID] = true
		if item.Entry.Decode(row) != nil {
			item.Entry = storage.LedgerEntry{}
		}
		if rows.Omitted[item.ID] {
			item.State = LedgerOmitted
		} else if !known.lacksEntry(item.Entry) {
			item.State = LedgerInBackup
		}
		items = append(items, item)
	}
	slices.SortStableFunc(items, func(a, b LedgerItem) int {
		return cmp.Compare(a.Entry.TimeMillis, b.Entry.TimeMillis)
	})
	return items, nameMailboxes(ctx, b, &rows.Ledger, items)
}

// nameMailboxes looks up the names of the mailboxes that the items concern, because the ledger has only their IDs.
func nameMailboxes(ctx context.Context, b *backup.Opened, head *storage.Ledger, items []LedgerItem) error {
	byMailbox := map[[16]byte][]*LedgerItem{}
	for i, item := range items {
		id := cmp.Or(item.Entry.Mailbox, item.Entry.Recording.Mailbox)
		byMailbox[id] = append(byMailbox[id], &items[i])
	}
	groups := len(b.Summary.Digests) - 1
	for group := uint16(1); int(group) <= groups; group++ {
		name := func(mb *storage.Mailbox) {
			for _, item := range byMailbox[mb.ID] {
				first, last := head.Concerned(&item.Entry, groups)
				if first <= group && group <= last || item.Entry.Recording.CreatedMillis == mb.CreatedMillis {
					item.Mailbox = mb.Name
				}
			}
		}
		err := b.ReadRows(ctx, group, func(page []byte) error { return storage.MailboxesIn(page, name) })
		if err != nil && !errors.Is(err, storage.ErrStop) {
			return err
		}
	}
	return nil
}

// recordOmissions writes a row and an audit event for each entry that the operator omits.
func (r *restorer) recordOmissions(a *amendment) error {
	if len(r.Omit) == 0 {
		return nil
	}
	for _, item := range r.Omit {
		kind, object := item.Describe()
		at := time.UnixMilli(item.Entry.TimeMillis).UTC().Format(time.RFC3339)
		event := offlineCommand(r.o, audit.BackupOmit,
			fmt.Sprintf("entry=%s kind=%s at=%s of=%s", item.ID.Name(), kind, at, object))
		event.Act.Subject = item.Entry.Principal
		if item.Mailbox != "" {
			event.Act.Mailbox = audit.NameHash(item.Mailbox)
		}
		a.addCommand(event.Append)
	}
	return r.stores.PlantRows(controlGroup, func(b *storage.Batch) {
		for _, item := range r.Omit {
			b.PutOmission(item.ID)
		}
	})
}
