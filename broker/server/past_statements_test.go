package server

import (
	"crypto/ed25519"
	"errors"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/storage"
)

func TestPastStatementsStayOnlyWhileMessagesCan(t *testing.T) {
	sams, others := storage.Hash16("sam"), storage.Hash16("other")
	for name, tt := range map[string]struct {
		level          uint8
		session        [16]byte // the sender of the only session
		signer         string   // the principal in its header
		endsOn, goneOn int      // the days on which the session ends, and the statement is deleted
	}{
		"below the level":         {machine.LevelPastSenders - 1, sams, "sam", 0, 0},
		"no message":              {machine.LevelPastSenders, others, "other", 0, 8},
		"a message":               {machine.LevelPastSenders, sams, "sam", 0, 416},
		"a receipt":               {machine.LevelPastSenders, [16]byte{}, "sam", 0, 416},
		"another's receipt":       {machine.LevelPastSenders, [16]byte{}, "other", 0, 8},
		"an import":               {machine.LevelPastSenders, [16]byte{}, "", 1, 416},
		"an import of later mail": {machine.LevelPastSenders, [16]byte{}, "", 9, 8},
	} {
		t.Run(name, func(t *testing.T) {
			succeeds := func(errs ...error) {
				t.Helper()
				if err := errors.Join(errs...); err != nil {
					t.Fatal(err)
				}
			}
			n := newFakeNode(t)
			s, now := n.server(), time.UnixMilli(n.NowMillis())
			apply := func(command func([]byte) []byte) {
				succeeds(n.control.ProposeNow(node.NewCommand(command, node.Nobody{})))
			}
			apply((&machine.Raise{Level: tt.level}).Append)
			batch, applied := n.mail.stores.NewBatch(1), &storage.Marks{Applied: storage.Applied{Index: 1, Term: 1}}
			header := codec.AppendBytes(codec.AppendBytes8([]byte{originMark}, []byte(tt.signer)), nil)
			header = codec.AppendU32(append(header, 1, 0, 0, 0), uint32(now.AddDate(0, 0, tt.endsOn).Unix()/60))
			batch.PutMailbox(&storage.Mailbox{Number: 1, ID: [16]byte{1}, Name: "box", Owner: "ann"})
			batch.PutHeader(1, [16]byte{1}, &storage.Session{Sender: tt.session, Header: header})
			succeeds(batch.Commit(applied, applied), batch.Close())

			public, key, _ := ed25519.GenerateKey(nil)
			signed := &org.Statement{
				Kind: org.Name, Subject: "sam", Since: now, Issued: now, Until: now.Add(org.MaxLifetime),
				Signer: org.Signer{Key: [32]byte(public)},
			}
			change := s.newStatementChange()
			succeeds(signed.Sign(key), change.add(signed), s.commitStatements(&change.command))

			// A jump of the clocks that nobody has confirmed deletes nothing, here or in a sweep.
			n.control.held = 1000 * 24 * time.Hour
			n.millis.Add(n.control.held.Milliseconds())
			next, during := *signed, s.newStatementChange()
			next.Key[0]++
			if succeeds(next.Sign(key), during.add(&next)); len(during.command.Items) != 1 {
				t.Error("a new statement deletes a valid one during a clock hold")
			}
			n.millis.Add(-n.control.held.Milliseconds())
			for range 2 {
				succeeds(s.archiveStatements("sam"))
				apply((&machine.Forget{Principal: "operator/root", Subject: "sam"}).Append)
			}
			for _, days := range []int{0, 6, 8, 414, 416} {
				succeeds(s.sweepPastStatements(t.Context(), now.AddDate(0, 0, days).Add(n.control.held)))
				reply, err := s.lookUpStatements("sam", "", "")
				if got := len(reply.Statements); err != nil || (got == 0) != (days >= tt.goneOn) {
					t.Fatalf("%d statements on day %d: %v", got, days, err)
				}
			}
			again := s.newStatementChange()
			if succeeds(again.addSignedAnew(*signed)); len(again.command.Items) > 0 {
				t.Error("an upload of the history has brought the name back")
			}
		})
	}
}
