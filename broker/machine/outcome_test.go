package machine

import (
	"reflect"
	"testing"
)

// What one entry's commands did must not show in the answers to another's.
func TestRecycledOutcomesAreEmpty(t *testing.T) {
	for _, n := range []int{0, 1, fewOutcomes, fewOutcomes + 1, 16, 9, 17, 32, 31, 1000, 513, 1024, 1025} {
		outcomes := newOutcomes(n)
		if len(outcomes) != n {
			t.Fatalf("%d outcomes, not %d", len(outcomes), n)
		}
		for i := range outcomes {
			if !reflect.ValueOf(outcomes[i]).IsZero() {
				t.Fatalf("outcome %d of %d is %+v", i, n, outcomes[i])
			}
			outcomes[i] = Outcome{Code: CodeNoMailbox, Deliveries: make([]Delivery, 1)}
		}
		Recycle(outcomes)
	}
}
