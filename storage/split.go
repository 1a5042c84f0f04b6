package storage

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2"
)

// A restore may divide each mail group of a backup into several groups, its heirs. With three heirs each, group 1
// becomes the groups 1 to 3, and group 2 becomes 4 to 6. A mailbox keeps its number, and its messages keep their
// addresses, because the log of every heir begins where that of the old group ended.

// Heirs is the number of groups into which a restore divides each mail group. It is 1 if the groups stay as they are.
type Heirs int

// Of returns the first and the last heir of a group. The control group is never divided.
func (h Heirs) Of(group uint16) (first, last uint16) {
	if group == 0 {
		return 0, 0
	}
	return (group-1)*uint16(h) + 1, group * uint16(h)
}

// A Split writes the rows of one group of a backup to its heirs. Each heir gets the rows of its own mailboxes, and a
// copy of the rows about the whole group. The first heir gets the rows that deleted mailboxes have left, the access
// records, and the outbox until [Stores.SplitReceipts] divides it.
type Split struct {
	group   uint16
	groupOf func(name string) uint16
	heirs   []heir
	owners  map[uint64]*heir // by the number of the mailbox
	state   *GroupState
}

type heir struct {
	*Batch
	keyed         []KeyedRow
	bytes, shared uint64
}

// keyedAtOnce is how many keyed ids a Split collects for an heir before it writes them.
const keyedAtOnce = 32 << 10

// Split prepares to write a group of a backup into stores that have no rows of its heirs. groupOf returns the heir of a
// mailbox. The caller must close the result.
func (s *Stores) Split(group uint16, heirs Heirs, groupOf func(name string) uint16) *Split {
	p := &Split{group: group, groupOf: groupOf, owners: map[uint64]*heir{}}
	for id, last := heirs.Of(group); id <= last; id++ {
		p.heirs = append(p.heirs, heir{Batch: s.NewBatch(id)})
	}
	return p
}

// Add writes the next page of the backup's rows.
func (p *Split) Add(page []byte) error {
	err := eachBackupRow(page, math.MaxUint8, func(table byte, rest, k, row []byte) error {
		if binary.BigEndian.Uint16(k) != p.group {
			return wrapDamaged("backup rows", errValue)
		}
		return p.routeRow(table, rest, k, row)
	})
	return cmp.Or(err, p.commit())
}

// routeRow writes one row of a backup to the heir that owns its mailbox, or to all heirs if it is about the whole
// group. rest is the key without its group and table.
func (p *Split) routeRow(table byte, rest, k, row []byte) error {
	to, number := &p.heirs[0], uint64(0)
	switch at, numbered := mailboxNumberOffset(table); {
	case table == tableKeyed: // its rows depend on the hash of the store that they came from
		return eachKeyed(k, row, p.addKeyed)
	case len(p.heirs) == 1:
	case table == tableGroup:
		p.state = new(GroupState)
		return p.state.decode(row)
	case table <= tableClock, table == tableReceiptQueue && len(rest) == 0:
		for i := range p.heirs {
			p.heirs[i].putRow(table, rest, row)
		}
		return nil
	case table == tableReceipt, table == tableReceiptQueue, table == tableAudit:
	case table >= tableName && table <= tableIdentity:
		var err error
		if number, err = decodeNumber(row); err == nil && table == tableName {
			err = p.assignMailbox(number, string(rest))
		}
		if err != nil {
			return err
		}
		to = p.heirOf(number)
	case numbered && len(rest) >= at+8:
		to = p.heirOf(binary.BigEndian.Uint64(rest[at:]))
	default:
		return wrapDamaged("backup rows", fmt.Errorf("a row of table %#x belongs to no mailbox", table))
	}
	if table == tableState && len(p.heirs) > 1 {
		var s MailboxState
		if err := s.decode(row); err != nil {
			return err
		}
		to.bytes += s.Bytes
		to.shared += s.Shared
	}
	to.putRow(table, rest, row)
	return nil
}

// mailboxNumberOffset returns where the keys of a table have the number of a mailbox, counted from the byte after the
// table.
func mailboxNumberOffset(table byte) (offset int, ok bool) {
	switch table {
	case tableMailbox, tableState, tableRecord, tableKeyring, tablePage, tableAddress, tableParked, tableParkedOrder,
		tableOrderKey, tableRetained, tableParkedID, tableHeader, tableReceiptsTaken, tableReceiptRequest,
		tableOwedReceipts:
		return 0, true
	case tableSession, tableHeaderCheck, tableKeptID, tableExpiry:
		return 4, true
	case tableProducer:
		return 5, true
	}
	return 0, false
}

// assignMailbox records which heir gets a mailbox, by its name. It fails if the name belongs to no heir of this group.
func (p *Split) assignMailbox(number uint64, name string) error {
	i := int(p.groupOf(name)) - int(p.heirs[0].group)
	if i < 0 || i >= len(p.heirs) {
		return wrapDamaged("backup rows", errors.New("a mailbox is in the wrong group"))
	}
	p.owners[number] = &p.heirs[i]
	return nil
}

// heirOf returns the heir that gets a mailbox's rows. That is the first heir for a deleted mailbox.
func (p *Split) heirOf(number uint64) *heir { return cmp.Or(p.owners[number], &p.heirs[0]) }

// addKeyed collects a keyed ID for the heir of its mailbox, and writes that heir's IDs once there are enough.
func (p *Split) addKeyed(id *KeyedRow) error {
	to := p.heirOf(id.Mailbox)
	to.keyed = append(to.keyed, *id)
	if len(to.keyed) >= keyedAtOnce {
		to.writeKeyed()
	}
	return nil
}

// putRow adds a row to the heir's batch, under the heir's group.
func (h *heir) putRow(table byte, rest, row []byte) {
	h.keepError(h.state.Set(h.key(table).bytes(rest), row, nil))
}

// writeKeyed adds the collected keyed IDs to the heir's batch.
func (h *heir) writeKeyed() {
	h.PutKeyed(h.keyed)
	h.keyed = h.keyed[:0]
}

// commit commits the batches of all heirs, and returns the first error.
func (p *Split) commit() (err error) {
	for _, h := range p.heirs {
		err = cmp.Or(err, h.commitState())
	}
	return err
}

// commitState writes the batch's rows of state/ without marks, and resets it.
func (b *Batch) commitState() error {
	if b.err == nil {
		b.err = b.state.Commit(pebble.NoSync)
		b.state.Reset()
	}
	return b.err
}

// Finish writes what is left after the last page.
func (p *Split) Finish() error {
	for i := range p.heirs {
		h := &p.heirs[i]
		h.writeKeyed()
		if p.state != nil {
			p.state.Bytes, p.state.Shared = h.bytes, h.shared
			h.PutGroup(p.state)
			p.state.Ended = Ended{} // The first heir keeps the totals, so that their sum stays the same.
		}
	}
	return p.commit()
}

// Close frees the memory of the Split.
func (p *Split) Close() {
	for _, h := range p.heirs {
		h.Close()
	}
}

// HeirWith returns the heir of a group that has the mailbox with an ID, and that mailbox. If none has it, the error is
// [ErrNotFound] and the heir is the first one.
func (s *Stores) HeirWith(group uint16, heirs Heirs, id [16]byte) (uint16, Mailbox, error) {
	first, last := heirs.Of(group)
	for in := first; in <= last; in++ {
		if mb, err := s.Reader(in).MailboxByID(id); !errors.Is(err, ErrNotFound) {
			return in, mb, err
		}
	}
	return first, Mailbox{}, ErrNotFound
}
