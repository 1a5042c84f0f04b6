package backups

import (
	"bytes"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/storage"
)

// A request that is repeated, because its answer was lost, neither skips a page nor starts its request again.
func TestLoanAnswersEachTurnOnce(t *testing.T) {
	l := newLoan(t.Context(), storage.BackupRun{})
	more := &peerrpc.LoanPage{State: peerrpc.LoanMore, Data: []byte("a")}
	last := &peerrpc.LoanPage{State: peerrpc.LoanLast, Data: []byte("b")}
	wait := &peerrpc.LoanPage{State: peerrpc.LoanWait}
	failed := &peerrpc.LoanPage{State: peerrpc.LoanFailed}
	for i, step := range []struct {
		ready    *peerrpc.LoanPage // a page that is ready before the request
		turn     uint64
		part     peerrpc.Request
		want     *peerrpc.LoanPage // the start of the answer
		requests int
	}{
		{nil, 1, &peerrpc.LoanOpen{}, wait, 1},
		{last, 1, &peerrpc.LoanOpen{}, last, 0},
		{nil, 2, &peerrpc.LoanNext{}, failed, 0},
		{more, 2, &peerrpc.LoanRows{}, more, 1},
		{last, 2, &peerrpc.LoanRows{}, more, 0},
		{nil, 4, &peerrpc.LoanNext{}, failed, 0},
		{nil, 3, &peerrpc.LoanCheck{}, failed, 0},
		{nil, 3, &peerrpc.LoanNext{}, last, 0},
		{nil, 2, &peerrpc.LoanRows{}, failed, 0},
	} {
		timeout := time.Minute
		if step.ready != nil {
			l.pages <- *step.ready
		} else if len(l.pages) == 0 {
			timeout = 0
		}
		got := l.answerTurn(step.turn, step.part, timeout)
		if got.State != step.want.State || !bytes.HasPrefix(got.Data, step.want.Data) ||
			len(l.requests) != step.requests {
			t.Fatalf("step %d: the answer is %v, with %d requests", i, got, len(l.requests))
		}
		if step.requests > 0 {
			<-l.requests
		}
	}
}
