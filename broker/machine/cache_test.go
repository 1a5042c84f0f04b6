package machine

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// A mailbox that comes back from the packed ones is the same as if it came from the store.
func TestPackedMailboxes(t *testing.T) {
	const boxes = 50
	s := &bench{benchLoad: benchLoad{batch: 1, mailboxes: boxes}, log: testLog{now: testNow},
		counter: make([]uint64, boxes)}
	s.m = newMail(t)
	m := s.m
	for i := range uint64(boxes) {
		apply(t, m, s.log.entry(
			&MailboxCreate{Principal: "owner", Items: []MailboxCreateItem{{fmt.Sprintf("box.%d", i), boxID(i)}}},
			&SessionPut{Principal: "sender", Mailbox: boxID(i), Items: []SessionItem{
				{sessionID(i), minutes(testNow) + 600, make([]byte, 100)},
			}},
		))
	}
	sends, _ := s.entries(2 * boxes)
	apply(t, m, sends...)
	written(t, m)
	m.cache.limit = m.cache.cost / 2
	m.shrinkCache()
	packed := len(m.packed.rows)
	if packed < boxes/3 || len(m.cache.byID) != boxes-packed || m.cache.cost > m.cache.limit {
		t.Fatalf("%d mailboxes are packed, %d in the cache", packed, len(m.cache.byID))
	}
	for id, rows := range m.packed.rows {
		row, state, err := storage.ReadPacked(rows[1+knownBytes:])
		if err != nil {
			t.Fatal(err)
		}
		storedRow, err := m.reader.MailboxByID(id)
		if err != nil {
			t.Fatal(err)
		}
		storedState, err := m.reader.MailboxState(row.Number)
		if err != nil || !reflect.DeepEqual(row, storedRow) || !reflect.DeepEqual(state, storedState) {
			t.Errorf("packed %+v %+v, stored %+v %+v, %v", row, state, storedRow, storedState, err)
		}
	}
	for i := range uint64(boxes) {
		var mb *mailbox
		if i%2 == 0 {
			mb = m.mailboxByID(boxID(i))
		} else {
			mb = m.mailboxByNumber(i + 1)
		}
		if s, ok := mb.sessions.findCached(sessionID(i)); !ok || s.sender != m.names.hash("sender") {
			t.Errorf("the session of mailbox %d is not known: %+v", i, s)
		}
		if m.packed.rows[boxID(i)] != nil || m.cache.byID[boxID(i)] != mb {
			t.Errorf("mailbox %d is used and still packed", i)
		}
	}
}

// Lookup remembers no more mailboxes than the machine's share of the node's memory allows.
func TestLookupIsBounded(t *testing.T) {
	m := newMail(t)
	m.lookup.maxRows = 3
	log := testLog{now: testNow}
	for i := range uint64(10) {
		apply(t, m, log.entry(&MailboxCreate{Principal: "owner", Items: []MailboxCreateItem{{fmt.Sprintf("box.%d", i),
			boxID(i)}}}))
		if mb, err := m.Lookup(boxID(i)); err != nil || mb.ID != boxID(i) || len(m.lookup.rows) > 3 {
			t.Errorf("%v, %v, and %d are remembered", mb, err, len(m.lookup.rows))
		}
	}
}
