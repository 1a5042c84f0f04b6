package server

import (
	"crypto/sha256"
	"math"
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/wire"
)

func TestKeyRecordsSkipVersions(t *testing.T) {
	n := newFakeNode(t)
	_, dial := serve(t, n)
	c, now := dial("ada"), uint64(n.NowMillis())
	m := wire.KeyRecordPublish{
		Mailbox: wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}, Name: "a.box",
		Version: now, Record: []byte("record"),
	}
	refused := func(why string, version uint64) {
		t.Helper()
		m := m
		m.Version = version
		if f := answer[*wire.Failure](c, &m); f.Code != wire.CodePreconditionFailed {
			t.Errorf("%s: %v", why, f.Code)
		}
	}
	refused("without a restore", now)
	n.mail.apply(t, &machine.Restored{})
	answer[*wire.Done](c, &m)
	refused("without the hash of the one before", now+5)
	m.PreviousHash = sha256.Sum256(m.Record)
	refused("a lower version", now-5)
	refused("the last version", math.MaxUint64)
	if r := answer[*wire.ResolveReply](c, &wire.Resolve{Name: "a.box"}); r.RecordVersion != now {
		t.Errorf("the record has version %d", r.RecordVersion)
	}
}
