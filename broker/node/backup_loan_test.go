package node

import (
	"bytes"
	"context"
	"testing"
	"time"
)

// A question that is repeated, because its answer was lost, neither skips a page nor starts its request again.
func TestLoanAnswersEachTurnOnce(t *testing.T) {
	l := &loan{requests: make(chan loanQuestion, 1), pages: make(chan []byte, 1), answering: make(chan struct{}, 1)}
	l.ctx, l.cancel = context.WithCancelCause(t.Context())
	more, last := append(loanAnswer(loanMore), 'a'), append(loanAnswer(loanLast), 'b')
	for i, step := range []struct {
		ready    []byte // a page that is ready before the question
		turn     uint64
		what     uint8
		want     []byte // the start of the answer
		requests int
	}{
		{nil, 1, loanOpen, loanAnswer(loanWait), 1},
		{last, 1, loanOpen, last, 0},
		{nil, 2, loanNext, loanAnswer(loanFailed), 0},
		{more, 2, loanRows, more, 1},
		{last, 2, loanRows, more, 0},
		{nil, 4, loanNext, loanAnswer(loanFailed), 0},
		{nil, 3, loanCheck, loanAnswer(loanFailed), 0},
		{nil, 3, loanNext, last, 0},
		{nil, 2, loanRows, loanAnswer(loanFailed), 0},
	} {
		patience := time.Minute
		if step.ready != nil {
			l.pages <- step.ready
		} else if len(l.pages) == 0 {
			patience = 0
		}
		got := l.take(&loanQuestion{turn: step.turn, what: step.what}, patience)
		if !bytes.HasPrefix(got, step.want) || len(l.requests) != step.requests {
			t.Fatalf("step %d: the answer is %q, with %d requests", i, got, len(l.requests))
		}
		if step.requests > 0 {
			<-l.requests
		}
	}
}

func FuzzLoanQuestion(f *testing.F) {
	f.Add((&loanQuestion{turn: 2, what: loanWeigh, numbers: []uint64{0, 5, 9}}).append(nil))
	f.Add((&loanQuestion{turn: 2, what: loanBodies, numbers: []uint64{1}}).append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if q, err := parseLoanQuestion(b); err == nil && (!bytes.Equal(q.append(nil), b) || !q.hasItsNumbers()) {
			t.Errorf("%x is accepted as %+v", b, q)
		}
	})
}
