package machine

import (
	"testing"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
)

// TestManySenders checks that a mailbox serves 10,000 processes of one principal that send once each within ten
// minutes, and that no session header is left a quarter of an hour after their messages were acked.
func TestManySenders(t *testing.T) {
	testkit.NotUnderRace(t)
	m, log := newMail(t), testLog{now: testNow}
	apply(t, m, log.entry(&Raise{Level}, &MailboxCreate{"ada", []MailboxCreateItem{{"box", boxID(1)}}}))
	const processes = 10_000
	for i := range uint64(processes) {
		log.now += 60
		send := &Send{
			Principal: "job", Mailbox: boxID(1), Producer: leaseID(i), Sessions: [][16]byte{sessionID(i)},
			NewSessions: []SessionItem{{sessionID(i), minutes(log.now) + 10, make([]byte, 1300)}},
			Items: []SendItem{{
				Epoch: 1, NotAfterMinutes: minutes(log.now) + 600, Header: make([]byte, 44), Sealed: make([]byte, 60),
			}},
		}
		if o := apply(t, m, log.entry(send))[0][0]; len(o.Sends) != 1 || o.Sends[0].Code != CodeOK {
			t.Fatalf("process %d: %+v", i, o)
		}
	}
	lease := &Lease{Principal: "ada", Mailbox: boxID(1), Lease: leaseID(1), MaxMessages: processes, MaxBytes: 1 << 30,
		EpochHigh: 1}
	ack := &Ack{Principal: "ada", Mailbox: boxID(1), Lease: leaseID(1), Ranges: []SeqRange{{1, processes}}}
	apply(t, m, log.entry(lease, ack))
	log.now += 17 * minuteMillis
	ticks := 1
	for ; apply(t, m, log.entry(&Tick{}))[0][0].More; ticks++ {
	}
	headers := 0
	err := written(t, m).Rows(func(k, _ []byte) error {
		if k[2] == 0x41 || k[2] == 0x42 {
			headers++
		}
		return nil
	})
	if err != nil || headers > 0 || ticks > 2+processes/TickMessages {
		t.Errorf("after %d ticks, %d rows of headers are left: %v", ticks, headers, err)
	}
	if s, err := m.reader.MailboxState(1); err != nil || s.Waiting() != 0 || s.Parked != (storage.ParkedCounts{}) {
		t.Errorf("the mailbox has %+v, %v", s, err)
	}
}
