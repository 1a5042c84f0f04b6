package backup

import (
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/schema"
)

func (b *bucket) record(former Signer, at time.Time) {
	b.t.Helper()
	if err := RecordPredecessor(b.t.Context(), b, b.o.Cluster, b.o.Secret, former, at); err != nil {
		b.t.Fatal(err)
	}
	b.stamp()
}

func (b *bucket) hasPredecessors(want ...Predecessor) {
	b.t.Helper()
	got := must(b.find().ListPredecessors(b.t.Context()))
	isSame := func(a, b Predecessor) bool { return a.Signer == b.Signer && a.KeptUntil.Equal(b.KeptUntil) }
	if !slices.EqualFunc(got, want, isSame) {
		b.t.Errorf("the predecessors are %v, not %v", got, want)
	}
}

func TestOnlyASignedRecordMakesAPredecessor(t *testing.T) {
	b, former, _ := restoredSite(t)
	b.hasPredecessors()
	b.record(former, b.now.Add(-schema.FormerBackupsKept)) // The destination knows the true time.
	want := Predecessor{former, b.now.Add(schema.FormerBackupsKept)}
	b.hasPredecessors(want)
	b.record(former, b.now.Add(time.Hour))
	b.hasPredecessors(want)
	b.whole()

	record := b.files[b.prefix()+formerFile]
	b.become(3)
	b.files[b.prefix()+formerFile] = record
	b.hasPredecessors()
}

func TestPredecessorsOfTwoRestoresAreFound(t *testing.T) {
	b, former, _ := restoredSite(t)
	b.record(former, b.now.Add(-time.Second))
	first, second := Predecessor{former, b.now.Add(schema.FormerBackupsKept)}, Predecessor{Signer: b.find().Signer}
	b.become(3)
	b.oldest()
	b.record(second.Signer, b.now.Add(-time.Second))
	second.KeptUntil = b.now.Add(schema.FormerBackupsKept)
	b.hasPredecessors(second, first)
	b.now = second.KeptUntil
	if err := b.remove(Former{Signer: second.Signer, Verified: 1}); err != nil {
		t.Fatal(err)
	}
	b.hasPredecessors(first)
	if err := b.remove(Former{Signer: first.Signer, Verified: 1}); err != nil {
		t.Fatal(err)
	}
	b.hasPredecessors()
}
