package server

import (
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

func TestSendersAreKnownByTheirSessions(t *testing.T) {
	const endMinutes = 30_000_000
	sams, others := storage.Hash16("sam"), storage.Hash16("other")
	for name, tt := range map[string]struct {
		session      [16]byte // the sender of the only session
		signer       string   // the principal in its header
		absent       bool
		oldestImport uint32
	}{
		"no message":        {others, "other", true, math.MaxUint32},
		"a message":         {sams, "sam", false, math.MaxUint32},
		"a receipt":         {[16]byte{}, "sam", false, math.MaxUint32},
		"another's receipt": {[16]byte{}, "other", true, math.MaxUint32},
		"an import":         {[16]byte{}, "", true, endMinutes},
	} {
		t.Run(name, func(t *testing.T) {
			n := newFakeNode(t)
			batch, applied := n.mail.stores.NewBatch(1), &storage.Marks{Applied: storage.Applied{Index: 1, Term: 1}}
			header := codec.AppendBytes(codec.AppendBytes8([]byte{originMark}, []byte(tt.signer)), nil)
			header = codec.AppendU32(append(header, 1, 0, 0, 0), endMinutes)
			batch.PutMailbox(&storage.Mailbox{Number: 1, ID: [16]byte{1}, Name: "box", Owner: "ann"})
			batch.PutHeader(1, [16]byte{1}, &storage.Session{Sender: tt.session, Header: header})
			if err := errors.Join(batch.Commit(applied, applied), batch.Close()); err != nil {
				t.Fatal(err)
			}
			absent, oldestImport, err := namesGroup{n.server().mail[0]}.FindAbsentSenders(t.Context(), [][16]byte{sams})
			if err != nil || slices.Contains(absent, sams) != tt.absent || oldestImport != tt.oldestImport {
				t.Errorf("absent are %x, and the oldest import ends at %d: %v", absent, oldestImport, err)
			}
		})
	}
}
