package server

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/wire"
)

// A restored cluster shifts every sequence number that it tells or is told. Numbers of before name no message, not even
// under the right lease.
func TestNumbersAfterARestore(t *testing.T) {
	const base = 1_800_000_000_000_000_000
	n := newFakeNode(t)
	n.restored = base + 999_999_999
	_, dial := serve(t, n)
	box := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}
	c := dial("ada")
	is := func(what string, got, row uint64) {
		t.Helper()
		if got != base+row {
			t.Errorf("%s has the number %d, not %d", what, got, base+row)
		}
	}
	// The rows know counter 1 of this producer, and session 2.
	send := func(session byte, counter uint64, due int64) wire.SendRun {
		it := wire.SendItem{Sealed: make([]byte, wire.SealedMinBytes), Header: wire.ClearHeader{
			Type: wire.BodySealed, Session: [16]byte{session}, ID: wire.CountedID([8]byte{3}, counter),
			NotAfterMinutes: uint32(n.NowMillis()/60_000) + 14*24*60,
		}}
		if due != 0 {
			minute := binary.BigEndian.AppendUint32(nil, uint32(due/60_000))
			it.Header.Options = it.Header.Options.Set(wire.HeaderNotBefore|wire.OptionCritical, minute)
			it.SetDue(due)
		}
		return answer[*wire.SendReply](c, &wire.Send{Mailbox: box, Producer: [8]byte{3}, LowestUnanswered: counter,
			Sessions: []wire.SessionRef{{ID: it.Header.Session}}, Items: []wire.SendItem{it}}).Runs[0]
	}
	is("a duplicate", send(2, 1, 0).Seq, 1)
	if run := send(9, 5000, 0); run.Code != wire.CodeSessionUnknown || run.Seq != 0 {
		t.Errorf("in a session from after the backup: %+v", run)
	}
	is("a send whose counter is far ahead", send(2, 5000, 0).Seq, 2)
	send(2, 5001, n.NowMillis()+10_000)
	send(2, 5002, n.NowMillis()+10_000)
	is("the next message", answer[*wire.MailboxInfo](c, &wire.MailboxShow{Name: "a.box"}).NextSeq, 5)

	pull := &wire.Pull{Mailbox: box, Receiver: [16]byte{1}, MaxMessages: 2, MaxBytes: 1 << 20, EpochHigh: 1<<32 - 1}
	d := answer[*wire.Deliver](c, pull)
	is("a delivery", d.Items[1].Seq, 2)
	seqs := []wire.SeqRange{{First: 1, Count: 4}, {First: base - 1, Count: 4}} // six of before, and the first two
	settles := func(m wire.Message, refusal wire.Code) {
		t.Helper()
		want := []wire.LeaseRun{{Count: 6, Code: refusal}, {Count: 2, Code: wire.CodeOK}}
		if got := answer[*wire.LeaseReply](c, m).Runs; !slices.Equal(got, want) {
			t.Errorf("%v comes to %+v", m.Type(), got)
		}
	}
	settles(&wire.Extend{Mailbox: box, Lease: d.Lease, Seqs: seqs}, wire.CodeLeaseLost)
	settles(&wire.Nack{Mailbox: box, Lease: d.Lease, Seqs: seqs, Code: wire.NackBadSeal}, wire.CodeLeaseLost)

	dead := answer[*wire.DeadListReply](c, &wire.DeadList{Name: "a.box", Limit: 1, After: 7})
	is("the first dead message", dead.Items[0].Seq, 1)
	dead = answer[*wire.DeadListReply](c, &wire.DeadList{Name: "a.box", Limit: 1, After: dead.Next})
	is("the second dead message", dead.Items[0].Seq, 2)
	settles(&wire.DeadMove{Mailbox: box, Seqs: seqs}, wire.CodeNotFound)
	pull.Attempt[0]++
	settles(&wire.Ack{Mailbox: box, Lease: answer[*wire.Deliver](c, pull).Lease, Seqs: seqs}, wire.CodeLeaseLost)

	delayed := answer[*wire.ScheduledListReply](c, &wire.ScheduledList{Name: "a.box", Limit: 1})
	delayed = answer[*wire.ScheduledListReply](c, &wire.ScheduledList{Name: "a.box", Limit: 1, After: delayed.Next})
	is("the second delayed message", delayed.Items[0].Place.Seq, 4)
	deletion := &wire.MessageDelete{Mailbox: box, Seqs: []wire.SeqRange{{First: 3, Count: 1}}}
	if f := answer[*wire.Failure](c, deletion); f.Code != wire.CodePreconditionFailed {
		t.Errorf("deleting a number of before comes to %v", f.Code)
	}
	seqs = []wire.SeqRange{{First: 1, Count: 6}, {First: base + 3, Count: 2}}
	settles(&wire.ScheduledCancel{Mailbox: box, Seqs: seqs}, wire.CodeNotFound)
}
