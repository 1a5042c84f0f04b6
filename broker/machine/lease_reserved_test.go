package machine

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// reserve stores a message with a delay, and returns its key.
func (b *limitBox) reserve(delayMillis int64) MessageKey {
	send := b.send(1, 1, 60)
	send.Items[0].DueMillis = b.log.now + delayMillis
	b.run(send)
	var id [16]byte
	binary.BigEndian.PutUint64(id[8:], send.Items[0].Counter)
	return KeyOfMessage("ada", id)
}

func (b *limitBox) wantLeased(c command, want ...uint64) {
	b.t.Helper()
	var got []uint64
	for _, d := range b.run(c)[0].Deliveries {
		got = append(got, d.Seq)
	}
	if !slices.Equal(got, want) {
		b.t.Errorf("leased %v instead of %v", got, want)
	}
}

func TestOnlyItsLeaseTakesAReservedMessage(t *testing.T) {
	for _, stored := range []bool{false, true} {
		b := newLimitBox(t)
		b.run(&Raise{Level})
		b.run(b.send(2, 1, 60))
		mine := b.reserve(ReservationMillis + 5) // Its entry was opened a moment earlier.
		others, late, scheduled := b.reserve(ReservationMillis), b.reserve(ReservationMillis), b.reserve(minuteMillis)
		if stored {
			written(t, b.m)
		}
		b.wantLeased(b.lease(1), 1)
		keyless := b.lease(1)
		keyless.EpochHigh = 0
		b.wantLeased(&LeaseReserved{*keyless, []MessageKey{mine}})
		b.wantLeased(&LeaseReserved{*b.lease(9), []MessageKey{scheduled, {7}, mine, mine}}, 3, 2)
		b.wantLeased(&LeaseReserved{*b.lease(1), []MessageKey{mine, others, late}}, 4)
		b.wantLeased(b.lease(9))

		b.log.now += ReservationMillis
		b.run(&Expire{boxID(1), []SeqRange{{5, 1}}})
		b.wantLeased(b.lease(9), 5)
	}
}

func TestReservationKeepsAStrictOrder(t *testing.T) {
	b := newLimitBox(t)
	b.run(&Raise{Level})
	b.run(b.send(1, 1, 60))
	second := b.reserve(ReservationMillis)
	b.run(&MailboxSet{Mailbox: boxID(1), Settings: []storage.Setting{{Number: SettingOrder, Value: 1}}})
	b.wantLeased(&LeaseReserved{*b.lease(9), []MessageKey{second}}, 1)
}
