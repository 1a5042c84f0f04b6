package server

import (
	"slices"
	"testing"

	"github.com/sealmq/sealmq/wire"
)

// freezeReceivers lets checks pass until a connection is silent.
func (r *orderRig) freezeReceivers() {
	r.t.Helper()
	for range 20 {
		r.server.checkSilence()
	}
	list := answer[*wire.ConnectionListReply](r.ada, &wire.ConnectionList{Mailbox: "a.box"})
	if !slices.ContainsFunc(list.Items, func(c wire.ConnectionItem) bool { return c.ReceiverState().Silent }) {
		r.t.Fatalf("no receiver is listed as silent: %+v", list.Items)
	}
}

func TestSilentReceiverGetsNothingUntilItSpeaks(t *testing.T) {
	for name, pattern := range map[string]bool{"mailbox": false, "pattern": true} {
		t.Run(name, func(t *testing.T) {
			r := newOrderRig(t)
			r.store(" ")
			d := r.pull(1, "2")
			release := func() {
				answer[*wire.LeaseReply](r.ada, &wire.Nack{
					Mailbox: r.box, Lease: d.Lease, Code: wire.NackRelease, Seqs: wire.AddSeq(nil, 2),
				})
			}
			thaw := r.await(pattern)
			r.freezeReceivers()
			for range 3 {
				release()
				d = r.pull(1, "2")
			}
			release()
			r.mustHave(thaw(), "2")
		})
	}
}

func TestSilentReceiverKeepsItsLeases(t *testing.T) {
	r := newOrderRig(t)
	r.store(" ")
	frozen := r.dial("ada")
	d := answer[*wire.Deliver](frozen, &wire.Subscribe{Mailbox: r.box, CreditMessages: 5, CreditBytes: 1 << 20})
	r.freezeReceivers()
	reply := answer[*wire.LeaseReply](frozen, &wire.Ack{Mailbox: r.box, Lease: d.Lease, Seqs: wire.AddSeq(nil, 2)})
	if reply.Runs[0].Code != wire.CodeOK {
		t.Errorf("the ack came to %+v", reply)
	}
}
