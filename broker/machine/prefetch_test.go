package machine

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/sealmq/sealmq/internal/codec"
)

// Prefetching reads commands before they are checked, and only while many mailboxes are in use. Here their number goes
// up and down across prefetchFrom in the middle of entries.
func TestPrefetchTakesAnyCommands(t *testing.T) {
	m, log, random := newMail(t), &testLog{now: testNow}, rand.New(rand.NewPCG(1, 2))
	create := func(n uint64) command {
		return &MailboxCreate{Principal: "ada", Items: []MailboxCreateItem{{fmt.Sprint("box.", n), boxID(n)}}}
	}
	now := minutes(testNow)
	session := SessionItem{sessionID(1), now + 60, []byte("header")}
	newSend := func(box [16]byte) *Send {
		return &Send{
			Principal: "ada", Mailbox: box, NewSessions: []SessionItem{session}, Sessions: [][16]byte{session.ID},
			Items: []SendItem{{
				Keyed: true, ID: boxID(random.Uint64()), NotAfterMinutes: now + 30,
				Sealed: make([]byte, 28+random.IntN(2*commandHead)),
			}},
		}
	}
	for n := range uint64(prefetchFrom - 1) {
		apply(t, m, log.entry(create(n), newSend(boxID(n))))
	}
	const passing = 1<<16 - 1 // no change of one byte makes another mailbox of it
	for range 2000 {
		e := log.entry()
		for range 1 + random.IntN(30) {
			box := boxID(random.Uint64N(prefetchFrom))
			send := newSend(box)
			if random.IntN(2) == 0 {
				send.NewSessions = nil
			}
			framed := codec.NewReader([]command{
				send, send, &Tick{}, create(passing), newSend(boxID(passing)),
				&MailboxDelete{Principal: "ada", Mailbox: boxID(passing)},
				&Lease{Principal: "ada", Mailbox: box, Lease: leaseID(random.Uint64()), MaxMessages: 1},
				&Ack{Principal: "ada", Mailbox: box, Ranges: []SeqRange{{1, 1}}},
			}[random.IntN(8)].Append(nil))
			c := framed.Bytes(framed.Len())
			switch random.IntN(4) {
			case 0:
				c = c[:random.IntN(min(len(c), 70))]
			case 1:
				c[random.IntN(min(len(c), 70))] = byte(random.Uint32())
			}
			e.Data = codec.AppendBytes(e.Data, c)
		}
		apply(t, m, e)
	}
	if len(m.cache.byID) < prefetchFrom-1 || m.ids.len() == 0 {
		t.Errorf("only %d mailboxes and %d keyed ids are in use", len(m.cache.byID), m.ids.len())
	}
}
