package machine

import (
	"errors"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// TestRowsOfAddressesMustMeet checks that rows of addresses that overlap are found to be damaged. An address is found
// by counting from the first one of its page, so one message would otherwise get the address of another.
func TestRowsOfAddressesMustMeet(t *testing.T) {
	stores := newStores(t)
	s := &bench{benchLoad: benchLoad{batch: 9, mailboxes: 1}, log: testLog{now: testNow}, counter: make([]uint64, 1)}
	open := func() *Mail {
		m, err := OpenMail(stores, 1, 0)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	s.m = open()
	apply(t, s.m, s.log.entry(
		&MailboxCreate{Principal: "owner", Items: []MailboxCreateItem{{"box", boxID(0)}}},
		&SessionPut{Principal: "sender", Mailbox: boxID(0), Items: []SessionItem{
			{sessionID(0), minutes(testNow) + 600, make([]byte, 100)},
		}},
	))
	for range 2 { // two rows of nine
		sends, _ := s.entries(9)
		apply(t, s.m, sends...)
	}
	reader := written(t, s.m)
	last, err := reader.Addresses(1, 10)
	if err != nil || len(last) != 9 {
		t.Fatalf("the second row has %d addresses: %v", len(last), err)
	}
	batch := stores.NewBatch(1)
	batch.PutAddresses(1, 10, append(last, last[8]))
	if err := batch.Commit(&storage.Marks{Applied: s.m.Applied(), TimeMillis: s.log.now}, nil); err != nil {
		t.Fatal(err)
	}
	_, err = open().Apply(s.lease([][16]byte{boxID(0)}), nil, true)
	if !errors.Is(err, storage.ErrDamaged) {
		t.Errorf("leased by rows that do not meet: %v", err)
	}
}

// TestOnlyTheLastPageHasRoom checks that a backlog, once it is written, keeps only its newest addresses in memory. They
// are beside the page that is being filled.
func TestOnlyTheLastPageHasRoom(t *testing.T) {
	s := &bench{benchLoad: benchLoad{batch: 9, mailboxes: 1}, log: testLog{now: testNow}, counter: make([]uint64, 1)}
	s.m = newMail(t)
	apply(t, s.m, s.log.entry(
		&MailboxCreate{Principal: "owner", Items: []MailboxCreateItem{{"box", boxID(0)}}},
		&SessionPut{Principal: "sender", Mailbox: boxID(0), Items: []SessionItem{
			{sessionID(0), minutes(testNow) + 600, make([]byte, 100)},
		}},
	))
	for range 60 {
		sends, _ := s.entries(9)
		apply(t, s.m, sends...)
		written(t, s.m)
	}
	mb := s.m.cache.byID[boxID(0)]
	if len(mb.queue.pages) != 3 {
		t.Fatalf("%d messages are in %d pages", mb.queue.next-1, len(mb.queue.pages))
	}
	for i, p := range mb.queue.pages {
		want := 0
		if i == len(mb.queue.pages)-1 {
			want = 2 * maxInlineAddresses
		}
		if cap(p.room) != want || cap(p.addresses) != want || len(p.addresses) > maxInlineAddresses {
			t.Errorf("page %d has room for %d addresses, and %d of %d in memory", i, cap(p.room), len(p.addresses),
				cap(p.addresses))
		}
	}
	if &mb.producers.inline[0] != &mb.room.producers[0] || &mb.sessions.few[0] != &mb.room.sessions[0] ||
		&mb.epochs.list[0] != &mb.room.epochs[0] {
		t.Error("the mailbox does not use its room")
	}
}

// Replicas write at different times, so one may have stored a page that another still has in memory.
func TestDeletionDoesNotDependOnEarlierWrites(t *testing.T) {
	for _, level := range []uint8{levelFirstPage - 1, levelFirstPage} {
		for _, messages := range []int{254, 255, 256, 511, 512} {
			eager, lazy := newMail(t), newMail(t)
			load := backlog{kind: "plain", size: messages}
			load.apply = func(e Entry) Outcome {
				apply(t, eager, e)
				written(t, eager)
				return apply(t, lazy, e)[0][0]
			}
			load.create(level)
			number := eager.mailboxByID(boxID(0)).number
			for i := range messages {
				load.run(&Send{
					Principal: "sender", Mailbox: boxID(0), Lowest: uint64(i), Sessions: [][16]byte{sessionID(0)},
					Items: []SendItem{load.item(i)},
				})
			}
			load.drain(t)
			load.run(&MailboxDelete{Principal: "owner", Mailbox: boxID(0)})
			if digest(t, eager) != digest(t, lazy) {
				t.Errorf("after %d messages at level %d, the rows differ", messages, level)
			}
			err := eager.reader.Page(number, 0, &storage.Page{})
			if stays := err == nil; stays != (messages == 255 && level < levelFirstPage) {
				t.Errorf("after %d messages at level %d, the first page's row stays: %t", messages, level, stays)
			}
		}
	}
}
