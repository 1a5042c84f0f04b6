package server

import (
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// pullOne leases a message for an hour.
func (c *client) pullOne(box wire.MailboxRef, receiver, attempt byte) *wire.Deliver {
	return answer[*wire.Deliver](c, &wire.Pull{
		Mailbox: box, Receiver: [16]byte{receiver}, Attempt: [16]byte{attempt}, LeaseMillis: 3_600_000, MaxMessages: 1,
		MaxBytes: 1 << 20, WaitMillis: wire.WaitMillis,
	})
}

// boxOfThree returns the mailbox a.box of ada, with three messages.
func (n *fakeNode) boxOfThree(t *testing.T) wire.MailboxRef {
	box := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}
	n.mail.apply(t, n.sendOf(box.ID, 1, 0), n.sendOf(box.ID, 2, 0))
	return box
}

func TestFirstLookCountsFromTheLastAck(t *testing.T) {
	const minute = 60_000
	for name, c := range map[string]struct {
		ack, many, hang, failover bool
		minutes                   int64
		want                      string
		quiet                     uint64
	}{
		"hangs after an ack":      {ack: true, hang: true, minutes: 11, want: "no_progress too_old", quiet: 11},
		"hangs after an ack_many": {many: true, hang: true, minutes: 11, want: "no_progress too_old", quiet: 11},
		"never acknowledged":      {hang: true, minutes: 6, want: "no_progress too_old", quiet: 11},
		"is slow":                 {ack: true, hang: true, minutes: 6, want: "too_old", quiet: 6},
		"polls":                   {ack: true, minutes: 6, want: "too_old", quiet: 6},
		"has another leader":      {hang: true, failover: true, minutes: 6, want: "too_old", quiet: 6},
	} {
		t.Run(name, func(t *testing.T) {
			n := newFakeNode(t)
			s, dial := serve(t, n)
			box, ada := n.boxOfThree(t), dial("ada")
			n.millis.Add(5 * minute)
			if c.ack {
				lease := ada.pullOne(box, 1, 1).Lease
				answer[*wire.LeaseReply](ada, &wire.Ack{Mailbox: box, Lease: lease, Seqs: wire.AddSeq(nil, 1)})
			} else if c.many {
				leased := wire.Leased{Mailbox: box, Lease: ada.pullOne(box, 1, 1).Lease, Seqs: wire.AddSeq(nil, 1)}
				answer[*wire.LeaseReply](ada, &wire.AckMany{Acks: []wire.Leased{leased}})
			}
			if c.hang {
				ada.pullOne(box, 1, 2)
			}
			if c.failover {
				s.mail[0].handleLeaderChange(false)
				s.mail[0].handleLeaderChange(true)
			}
			n.millis.Add(c.minutes * minute)
			answer[*wire.LeaseReply](ada, &wire.Ack{Mailbox: box, Seqs: wire.AddSeq(nil, 3)}) // This one is refused.
			got := answer[*wire.MailboxCondition](ada, &wire.MailboxExplain{Name: "a.box"})
			last, _ := got.LastAck()
			wantLast := wire.LastAck{Seen: c.ack || c.many, Millis: n.NowMillis() - int64(c.quiet)*minute}
			troubles := strings.Join(got.Troubles.Names(), " ")
			if troubles != c.want || got.QuietMillis != c.quiet*minute || last != wantLast {
				t.Errorf("%q after %d ms, with %+v instead of %+v", troubles, got.QuietMillis, last, wantLast)
			}
		})
	}
}

func TestForgottenAckIsNotTakenForSilence(t *testing.T) {
	var acks lastAcks
	acks.reset(1)
	box := func(i int64) (mb storage.Mailbox) {
		binary.BigEndian.PutUint64(mb.ID[:], uint64(i))
		return mb
	}
	const now = 2*lastAcksKept + 10
	for i := int64(2); i <= now; i++ {
		acks.recordAck(&machine.Outcome{Mailbox: box(i).ID, TimeMillis: i, Codes: []machine.CodeRun{{Count: 1}}}, nil)
	}
	if got := acks.find(new(box(lastAcksKept)), now); got.Seen || got.Millis < lastAcksKept {
		t.Errorf("a forgotten mailbox has %+v", got)
	}
	kept := box(now - lastAcksKept)
	if got := acks.find(&kept, now); !got.Seen || got.Millis != now-lastAcksKept {
		t.Errorf("a mailbox of the older generation has %+v", got)
	}
	acks.forget(kept.ID)
	if acks.find(&kept, now).Seen {
		t.Error("a deleted mailbox is remembered")
	}
}

func TestConnectionsHaveTheirLeases(t *testing.T) {
	n := newFakeNode(t)
	_, dial := serve(t, n)
	box, first, second, bob := n.boxOfThree(t), dial("ada"), dial("ada"), dial("bob")
	expect := func(c *client, mailbox, want string) {
		t.Helper()
		var got []string
		for _, item := range answer[*wire.ConnectionListReply](c, &wire.ConnectionList{Mailbox: mailbox}).Items {
			got = append(got, fmt.Sprint(item.Principal, item.Leases, item.Sources))
		}
		if slices.Sort(got); strings.Join(got, ", ") != want {
			t.Errorf("the connections are %q, want %s", got, want)
		}
	}
	first.pullOne(box, 1, 1)
	lease := second.pullOne(box, 2, 2).Lease
	expect(first, "", "ada1 [a.box], ada1 [a.box]")
	expect(bob, "", "bob0 []")
	answer[*wire.LeaseReply](second, &wire.Ack{Mailbox: box, Lease: lease, Seqs: wire.AddSeq(nil, 2)})
	expect(first, "a.box", "ada1 [a.box]")
	dial("ada").pullOne(box, 1, 3) // The first receiver has reconnected.
	expect(first, "", "ada0 [], ada0 [], ada2 [a.box]")
}

func TestLargestConnectionsFitIntoPages(t *testing.T) {
	s := newFakeNode(t).server()
	long := strings.Repeat("x", wire.NameBytes-1)
	hello := &wire.Hello{Client: long}
	hello.SetInstance(long)
	receivers := map[uint32]*receiver{}
	for i := range uint32(9) {
		receivers[i] = &receiver{row: &storage.Mailbox{Name: fmt.Sprint(long, i)}}
	}
	const count = 2000
	for range count {
		c := &conn{caller: caller{principal: long, remote: &net.TCPAddr{IP: net.IPv6loopback}}, receivers: receivers}
		c.profile.Store(newProfile(long, c.remote.String(), hello))
		s.clients.conns[c] = struct{}{}
	}
	list, found := connectionList{caller: &caller{server: s}}, 0
	for page := new(wire.ConnectionListReply); found == 0 || page.Next != 0; found += len(page.Items) {
		reply, err := list.readPage(page.Next)
		if err != nil {
			t.Fatal(err)
		}
		payload := reply.Append(nil)
		if err := page.Decode(payload); err != nil || len(payload) > wire.FrameBytes || len(page.Items) == 0 {
			t.Fatalf("a page of %d bytes: %v", len(payload), err)
		}
	}
	if found != count {
		t.Errorf("the pages have %d connections", found)
	}
}
