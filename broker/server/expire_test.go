package server

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

// More messages are due at one moment than a command can name. All of them become ready.
func TestManyMessagesAreDueAtOnce(t *testing.T) {
	const batch, messages = 1024, machine.MaxRangeMessages + 1024
	n := newFakeNode(t)
	id := n.newBox(t, "ada", "a.box")
	session := machine.SessionItem{ID: [16]byte{1}, NotAfterMinutes: uint32(n.NowMillis()/60_000) + 60}
	for sent := uint64(0); sent < messages; {
		send := &machine.Send{
			Principal: "ada", Mailbox: id,
			NewSessions: []machine.SessionItem{session}, Sessions: [][16]byte{session.ID},
		}
		for range batch {
			sent++
			send.Items = append(send.Items, machine.SendItem{
				Counter: sent, NotAfterMinutes: session.NotAfterMinutes, DueMillis: n.NowMillis() + 60_000,
				Header: make([]byte, 44), Sealed: make([]byte, 32),
			})
		}
		n.mail.apply(t, send)
	}
	n.millis.Add(61_000)
	serve(t, n)
	var state storage.MailboxState
	for until := time.Now().Add(8 * time.Minute); time.Now().Before(until); time.Sleep(expireEvery) {
		mb, err := n.mail.Lookup(id)
		if err == nil && n.mail.WriteOut() == nil {
			state, _ = n.mail.Rows().MailboxState(mb.Number)
		}
		if state.Parked.Ready == messages {
			return
		}
	}
	t.Errorf("%d of %d messages are ready, and %d delayed", state.Parked.Ready, messages, state.Delayed)
}
