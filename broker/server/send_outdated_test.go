package server

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/wire"
)

func TestOutdatedTTL(t *testing.T) {
	const day = 24 * time.Hour
	for name, r := range map[string]struct {
		sealed, own, mailbox time.Duration
		unsigned, want       bool
	}{
		"unchanged":          {sealed: 30 * day, mailbox: 30 * day},
		"wrong clock":        {sealed: 30*day + time.Hour, mailbox: 30 * day},
		"raised":             {sealed: 30 * day, mailbox: 31 * day, want: true},
		"reset":              {sealed: 30 * day, mailbox: 14 * day, unsigned: true, want: true},
		"first raised":       {sealed: 14 * day, mailbox: 30 * day, want: true},
		"former signature":   {sealed: 14 * day, mailbox: 30 * day, unsigned: true},
		"own TTL":            {sealed: 14 * day, own: 14 * day, mailbox: 30 * day},
		"own TTL, shortened": {sealed: 14 * day, own: 20 * day, mailbox: 30 * day, want: true},
		"own TTL, too long":  {sealed: 30 * day, own: 40 * day, mailbox: 30 * day},
	} {
		item := wire.SendItem{Header: wire.ClearHeader{NotAfterMinutes: uint32(r.sealed.Minutes())}}
		if r.own > 0 {
			item.SetLife(r.own)
		}
		if got := hasOutdatedTTL(&item, r.mailbox, sealingTerms{longTTL: !r.unsigned}, 0); got != r.want {
			t.Errorf("%s: outdated is %v", name, got)
		}
	}
}

// recordFromEpoch returns what nodes read of a key record with two epochs.
func recordFromEpoch(first uint32) []byte {
	record := codec.AppendU32(append([]byte{1}, make([]byte, 58)...), 1)
	record = append(codec.AppendBytes8(record, []byte("a.box")), 2)
	return append(codec.AppendU32(record, first), make([]byte, 64)...)
}

func TestOutdatedEpoch(t *testing.T) {
	n := newFakeNode(t)
	_, dial := serve(t, n)
	box := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}
	c := dial("ada")
	send := func(epoch uint32) *wire.Send {
		header := wire.ClearHeader{
			Type: wire.BodySealed, Session: [16]byte{2}, ID: wire.CountedID([8]byte{7}, uint64(epoch)+1), Epoch: epoch,
			NotAfterMinutes: uint32((n.NowMillis() + timeToLive.Milliseconds()) / 60_000),
		}
		return &wire.Send{
			Mailbox: box, Producer: [8]byte{7}, LowestUnanswered: 1, Sessions: []wire.SessionRef{{ID: header.Session}},
			Items: []wire.SendItem{{Sealed: make([]byte, wire.SealedMinBytes), Header: header}},
		}
	}
	// Two weekly rotations are followed by keys that replace lost ones.
	for i, step := range []struct{ published, lowest uint32 }{{1, 1}, {2, 1}, {3, 2}, {5, 5}} {
		n.mail.apply(t, &machine.KeyRecordPublish{
			Principal: "ada", Mailbox: box.ID, Version: uint64(i + 1), Previous: [32]byte{byte(i)},
			Hash: [32]byte{byte(i + 1)}, Record: recordFromEpoch(step.published),
		})
		if r := answer[*wire.SendReply](c, send(step.lowest)); r.Runs[0].Code != wire.CodeOK {
			t.Errorf("%+v: %v", step, r.Runs[0].Code)
		}
		if step.lowest > 1 && answer[*wire.Failure](c, send(step.lowest-1)).Code != wire.CodeMailboxGone {
			t.Errorf("%+v: the sender of an earlier epoch is not told to look again", step)
		}
	}
}
