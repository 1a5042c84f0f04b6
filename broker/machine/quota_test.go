package machine

import (
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// underQuota gives the items of a send a quota and a ceiling, both as numbers of messages.
func underQuota(c *Send, quota, ceiling uint64) *Send {
	for i := range c.Items {
		c.Items[i].Options = QuotaTerms{quota * testPieceBytes, ceiling * testPieceBytes}.AddTo(SenderTTLOptions)
	}
	return c
}

// answers runs a command, and compares the code of its last item and the numbers of ready and retained messages.
func (b *limitBox) answers(c command, code Code, ready, retained uint64) {
	b.t.Helper()
	sends := b.run(c)[0].Sends
	s, err := written(b.t, b.m).MailboxState(1)
	last := sends[len(sends)-1]
	if err != nil || last.Code != code || s.Ready() != ready || s.Features.Retained.Messages != retained {
		b.t.Fatalf("%+v with %d ready and %d retained: %v", sends, s.Ready(), s.Features.Retained.Messages, err)
	}
}

func TestOnlyRetainedMessagesGiveWayToAQuota(t *testing.T) {
	b := newPiecesBoxAt(t, levelAdmission-1, dropOldest, keepFor(60))
	b.run(b.send(3, 1, 600))
	b.consume(3)
	b.answers(underQuota(b.send(1, 1, 600), 3, 3), CodeOK, 1, 3)
	b.run(&Raise{levelAdmission})
	one := underQuota(b.send(1, 1, 600), 3, 4)
	b.answers(one, CodeOK, 2, 2)
	b.answers(one, CodeOK, 2, 2) // A duplicate removes nothing, and neither does a refused send.
	large := underQuota(b.send(2, 1, 600), 3, 4)
	large.Items[0].Sealed = make([]byte, 2*testPieceBytes)
	b.answers(large, CodeFull, 2, 2)
	b.answers(underQuota(b.send(3, 1, 600), 3, 4), CodeFull, 4, 0)
}

func TestUploadAboveTheWholeQuotaIsDeleted(t *testing.T) {
	b := newPiecesBoxAt(t, levelAdmission-1)
	b.leaves(underQuota(b.upload(1, "abc", 0), 2, 0), CodeOK, 3)
	b.run(&Raise{levelAdmission})
	b.leaves(underQuota(b.upload(2, "ab", 0), 2, 0), CodeOK, 5)
	b.leaves(underQuota(b.upload(2, "abc", 2), 2, 0), CodeTooLarge, 3)
}

func TestImportLeavesRetainedMessagesAlone(t *testing.T) {
	for _, limit := range []storage.Setting{{Number: SettingMaxMessages, Value: 2}, roomFor(2)} {
		b := newPiecesBoxAt(t, levelAdmission-1, limit, keepFor(60))
		retained := b.importOf(b.send(2, 1, 60), 1)
		retained.Items[0].AckedMinutes, retained.Items[1].AckedMinutes = minutes(testNow), minutes(testNow)
		b.answers(retained, CodeOK, 0, 2)
		b.answers(b.importOf(b.send(1, 1, 60), 3), CodeOK, 1, 1)
		b.run(&Raise{levelAdmission})
		b.answers(b.importOf(b.send(1, 1, 60), 4), CodeFull, 1, 1)
	}
}
