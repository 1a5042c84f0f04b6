package server

import (
	"cmp"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

func (c *conn) handleMailboxShow(request uint32, payload []byte) error {
	var m wire.MailboxShow
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.leading(wire.SlotOf(m.Name))
	if err != nil {
		return c.failErr(request, g, err)
	}
	mb, err := c.named(g, m.Name, wire.ActionStat)
	if err != nil {
		return c.failErr(request, g, err)
	}
	info, err := g.info(&mb)
	if err != nil {
		return c.failErr(request, g, err)
	}
	info.SetDisk(c.server.node.OnDisk(info.Bytes))
	c.answer(request, &info)
	return nil
}

// info returns what clients are told about a mailbox.
func (g *mailGroup) info(mb *storage.Mailbox) (wire.MailboxInfo, error) {
	// The state and the rows that it points to must be from the same moment.
	snapshot, closer, err := g.Messages()
	if err != nil {
		return wire.MailboxInfo{}, err
	}
	defer closer.Close()
	state, err := snapshot.MailboxState(mb.Number)
	if err != nil {
		return wire.MailboxInfo{}, err
	}
	oldest, err := snapshot.OldestMillis(mb.Number)
	if err != nil {
		return wire.MailboxInfo{}, err
	}
	info := wire.MailboxInfo{
		Name: mb.Name, ID: mb.ID, Slot: wire.SlotOf(mb.Name), Group: g.ID(), Owner: mb.Owner, Policy: defaultPolicy,
		Ready: state.Ready(), Leased: state.Leased, Parked: state.Delayed, Dead: state.Dead, Bytes: state.Bytes,
		CreatedMillis: mb.CreatedMillis, OldestMillis: oldest, RecordVersion: mb.KeyVersion,
		NextSeq: g.server.numbers.out(state.Next),
	}
	settings := machine.SettingsOf(mb)
	info.LeaseMillis, info.TTLMillis = uint32(settings[machine.SettingLease]), settings[machine.SettingLife]
	values := make([]wire.SettingValue, 0, len(settings))
	for n, value := range settings {
		if _, _, ok := machine.SettingBounds(uint8(n)); ok {
			values = append(values, wire.SettingValue{Setting: wire.Setting(n), Value: value})
		}
	}
	info.SetSettings(values)
	info.SetEnded(state.Ended.Expired, state.Ended.Dropped)
	for _, e := range state.Epochs {
		info.Waiting = append(info.Waiting, wire.EpochCount{Epoch: e.Epoch, Messages: e.Waiting})
	}
	return info, nil
}

// pageRoom is how many bytes the items of a page may take, so that the page fits into a frame.
const pageRoom = wire.FrameBytes - 8<<10

// handleMailboxList lists the mailboxes of one group or of all, ordered by name. It reads this node's replicas, so the
// list may be a moment old.
func (c *conn) handleMailboxList(request uint32, payload []byte) error {
	var m wire.MailboxList
	if err := m.Decode(payload); err != nil {
		return err
	}
	found, more, err := c.page(m.Group, int(m.Limit), func(g *mailGroup, n int) ([]storage.Mailbox, error) {
		return g.visible(c, m.After, n, wire.ActionStat, func(after string, n int) ([]storage.Mailbox, error) {
			return g.Rows().List(m.Prefix, after, n)
		})
	})
	if err != nil {
		return c.failErr(request, nil, err)
	}
	reply := &wire.MailboxListReply{}
	size := 0
	for i := range found {
		info, err := found[i].group.info(&found[i].Mailbox)
		if err != nil {
			return c.failErr(request, nil, err)
		}
		size += 300 + len(info.Name) + len(info.Owner) + 14*len(info.Waiting)
		if size > pageRoom {
			found, more = found[:i], true
			break
		}
		reply.Items = append(reply.Items, info)
	}
	if more {
		reply.Next = found[len(found)-1].Name
	}
	c.answer(request, reply)
	return nil
}

// handleKeyLookup finds key records by their owner or signer, among the mailboxes that the principal may see.
func (c *conn) handleKeyLookup(request uint32, payload []byte) error {
	var m wire.KeyLookup
	if err := m.Decode(payload); err != nil {
		return err
	}
	found, more, err := c.page(m.Group, int(m.Limit), func(g *mailGroup, n int) ([]storage.Mailbox, error) {
		return g.visible(c, m.After, n, wire.ActionSend, func(after string, n int) ([]storage.Mailbox, error) {
			if m.By == wire.LookupPrincipal {
				return g.Rows().ByOwner(m.Principal, after, n)
			}
			return g.Rows().ByIdentity(m.IdentityKey, after, n)
		})
	})
	if err != nil {
		return c.failErr(request, nil, err)
	}
	reply := &wire.KeyLookupReply{}
	size := 0
	for i := range found {
		mb := &found[i].Mailbox
		item := wire.KeyRecordItem{Name: mb.Name, ID: mb.ID, RecordVersion: mb.KeyVersion}
		if mb.KeyVersion != 0 {
			item.Record, err = found[i].group.Rows().KeyRecord(mb.Number, mb.KeyVersion)
			if errors.Is(err, storage.ErrNotFound) {
				continue // deleted while we read
			}
			if err != nil {
				return c.failErr(request, nil, err)
			}
		}
		if size += 100 + len(item.Name) + len(item.Record); size > pageRoom {
			found, more = found[:i], true
			break
		}
		reply.Items = append(reply.Items, item)
	}
	if more {
		reply.Next = found[len(found)-1].Name
	}
	c.answer(request, reply)
	return nil
}

// visible returns the first n mailboxes of a listing that come behind a name and that the principal may see. Those are
// the ones that it may stat, or use in the way that the listing is for.
func (g *mailGroup) visible(c *conn, after string, n int, use wire.Actions,
	list func(after string, n int) ([]storage.Mailbox, error)) (out []storage.Mailbox, err error) {
	for len(out) < n {
		page, err := list(after, n)
		if err != nil {
			return nil, err
		}
		for _, mb := range page {
			may := c.may(wire.ActionStat, mb.Name, mb.Owner)
			if may != nil {
				may = c.may(use, mb.Name, mb.Owner)
			}
			switch {
			case may == nil:
				out = append(out, mb)
			case errors.Is(may, errStale):
				return nil, may // this node cannot tell whether it is denied
			}
		}
		if len(page) < n {
			break
		}
		after = page[len(page)-1].Name
	}
	return out[:min(len(out), n)], nil
}

// located is a mailbox with its group.
type located struct {
	storage.Mailbox
	group *mailGroup
}

// listings bounds how many listings are read at the same time: one may have to look at every mailbox of the node to
// find those that the principal may see.
const listings = 2

// page reads a page of mailboxes, ordered by name: those of the group only, or of all groups if that is 0. more reports
// whether others follow.
func (c *conn) page(only uint16, limit int, read func(*mailGroup, int) ([]storage.Mailbox, error)) (
	page []located, more bool, err error) {
	if !c.server.control.Fresh() {
		return nil, false, errStale
	}
	select {
	case c.server.listings <- struct{}{}:
		defer c.server.listings.leave()
	case <-c.gone:
		return nil, false, errStopping
	}
	for _, g := range c.server.mail {
		if only != 0 && only != g.ID() {
			continue
		}
		found, err := read(g, limit+1)
		if err != nil {
			return nil, false, err
		}
		for _, mb := range found {
			page = append(page, located{mb, g})
		}
	}
	slices.SortFunc(page, func(a, b located) int { return cmp.Compare(a.Name, b.Name) })
	if len(page) > limit {
		return page[:limit], true, nil
	}
	return page, false, nil
}
