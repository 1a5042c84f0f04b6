package machine

import (
	"math"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

func (t *twin) nackError(b *twinBox, c *NackError, o *Outcome) {
	var held []*twinMessage
	for _, r := range c.Ranges {
		for seq := r.First; seq < r.First+uint64(r.Count) && seq <= uint64(len(b.messages)); seq++ {
			if m := b.messages[seq-1]; m.heldBy(c.Lease, c.Principal) {
				held = append(held, m)
			}
		}
	}
	t.nack(b, &c.Nack, o)
	for _, m := range held {
		if m.state != twinDone {
			m.parked, m.lastError = true, &storage.LastError{
				Code: c.Code, AtSeconds: uint32(t.now / 1000), Sealed: string(c.Sealed),
			}
		}
	}
}

// checkLastErrors checks that every live message has the error of its last nack that had one.
func checkLastErrors(t *testing.T, r storage.Reader, number uint64, b *twinBox) {
	t.Helper()
	got, want := map[uint64]storage.LastError{}, map[uint64]storage.LastError{}
	for _, m := range b.messages {
		if m.state != twinDone && m.lastError != nil {
			want[m.Seq] = *m.lastError
		}
	}
	err := r.ParkedFrom(number, 1, math.MaxInt64, func(a *storage.Parked) error {
		if a.LastError != nil {
			got[a.Seq] = *a.LastError
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	mustEqual(t, "last errors", got, want)
}
