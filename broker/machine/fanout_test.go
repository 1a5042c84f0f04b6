package machine

import (
	"bytes"
	"fmt"
	"math"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// Mailboxes let go of a shared body in every way that there is, and each way is the last one once. Until then the body
// outlives sweeps, also for a message that the head has passed.
func TestSharedBodyGoesWithItsLastMessage(t *testing.T) {
	const minute = minuteMillis
	first := []SeqRange{{1, 1}}
	lease := func(box uint64) command {
		return &Lease{
			Principal: "ada", Mailbox: boxID(box), Lease: leaseID(box), MaxMessages: 1, MaxBytes: 1, EpochHigh: 9,
		}
	}
	send := func(box, counter uint64, life uint32, due int64) Send {
		return Send{Principal: "ada", Mailbox: boxID(box), Sessions: [][16]byte{sessionID(1)}, Items: []SendItem{{
			Counter: counter, Epoch: 1, NotAfterMinutes: minutes(testNow) + life, DueMillis: due,
			Header: make([]byte, 44), Sealed: bytes.Repeat([]byte{byte(box)}, 28),
		}}}
	}
	ways := []struct {
		name       string
		send       Send
		hold, ends []command
		wait       int64
	}{
		{name: "ack", send: send(0, 0, 600, 0), ends: []command{lease(0), &Ack{"ada", boxID(0), leaseID(0), first}}},
		{name: "delete", send: send(1, 0, 600, 0), ends: []command{&MailboxDelete{"ada", boxID(1)}}},
		{name: "expiry", send: send(2, 0, 5, 0), ends: []command{&Tick{}}, wait: 30 * minute},
		{
			name: "delayed", send: send(3, 0, 600, testNow+300*minute),
			ends: []command{&Discard{Mailbox: boxID(3), Ranges: first}},
		},
		{
			name: "dead", send: send(4, 0, 600, 0), ends: []command{&MailboxDelete{"ada", boxID(4)}},
			hold: []command{
				lease(4),
				&Nack{Principal: "ada", Mailbox: boxID(4), Lease: leaseID(4), Reason: NackBadSeal, Ranges: first},
			},
		},
		{name: "overflow", send: send(5, 0, 600, 0), ends: []command{
			&MailboxSet{"ada", boxID(5), []storage.Setting{
				{Number: SettingMaxBytes, Value: 10_000}, {Number: SettingOverflow, Value: OverflowDropOldest},
			}, nil, nil, nil},
			new(send(5, 1, 600, 0)),
		}},
	}
	for last := range ways {
		m, log := newMail(t), testLog{now: testNow}
		var entries []Entry
		run := func(commands ...command) []Outcome {
			entries = append(entries, log.entry(commands...))
			return apply(t, m, entries[len(entries)-1])[0]
		}
		c := &Fanout{Shared: bytes.Repeat([]byte("shared "), 2000)}
		for i, way := range ways {
			box := way.send.Mailbox
			run(&MailboxCreate{"ada", []MailboxCreateItem{{fmt.Sprint("box", i), box}}},
				&SessionPut{"ada", box, []SessionItem{{sessionID(1), minutes(testNow) + 60, nil}}})
			c.Sends = append(c.Sends, way.send)
		}
		mustEqual(t, "before the level", run(&Raise{levelFanout}, c)[1].Code, CodeUnsupported)
		for _, o := range run(c, c)[1].Fanout {
			mustEqual(t, "a repeat", o.Sends, []SendRun{{Count: 1, Duplicate: true, Seq: 1}})
		}
		data := entries[len(entries)-1].Data
		for _, way := range ways {
			run(way.hold...)
		}
		live, _, err := written(t, m).Live(0, math.MaxUint64, 100)
		if err != nil || len(live) != 1+len(ways) {
			t.Fatalf("%+v, %v", live, err)
		}
		relocation := m.stores.NewRelocation(1)
		for i := range live {
			relocation.Put(&live[i], data[live[i].Offset:][:live[i].Length])
		}
		mustEqual(t, "relocating", relocation.Commit(), nil)
		relocation.Close()

		size := uint64(len(c.Shared))
		for i := range ways {
			way, left := ways[(last+1+i)%len(ways)], uint64(len(ways)-1-i)
			log.now += way.wait
			run(way.ends...)
			weight, _ := written(t, m).SharedBytes()
			_, err := m.stores.Sweep(t.Context(), 1)
			body, _ := m.stores.Body(1, &live[0].Address)
			if err != nil || bytes.Equal(body, c.Shared) != (left > 0) || weight != min(left, 1)*size ||
				m.SharedBytes() != (SharedBytes{left * size, size}) {
				t.Fatalf("%d are left after %s: a body of %d bytes, weight %d, %+v, %v", left, way.name, len(body),
					weight, m.SharedBytes(), err)
			}
			if last == 0 && i == 1 { // a follower that reads its rows anew for every entry
				compareRows(t, applyAnew(t, entries, 1, true), rows(t, m))
			}
		}
	}
}
