package node

import (
	"slices"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/codec"
)

// A loan lets the node that writes a backup read a group from another node. The writer sends one request at a time, and
// fetches its result in pages. Each question has the next turn, and is repeated until the answer is not loanWait, so a
// lost answer can neither skip a page nor repeat one. docs/reference/formats.md describes the encoding.

// loanPageBytes is the size of a page, unless its only record is larger.
const loanPageBytes = 512 << 10

// loanBounds is the highest number of log indexes in a request.
const loanBounds = 64 << 10

// What a question asks for. Apart from loanNext and loanOpen, each stands for a method of [groupReader].
const (
	loanNext     = 0 // the next page of the previous request
	loanOpen     = 1 // result: uvarint index of the point
	loanRows     = 2 // result: bytes key, bytes row, for each row
	loanHasPoint = 3 // numbers: the two halves of the point; result: u8
	loanWeigh    = 4 // numbers: the bounds; result: uvarint messages, then uvarint live bytes for each stretch
	loanRelease  = 5
	loanBodies   = 6 // numbers: from, to; result: bodies, as in a backup
	loanSecrets  = 7 // numbers: entries of the ledger; result: secrets, as in a backup
	loanCheck    = 8
)

// The state of an answer.
const (
	loanWait   = 0 // the page is not ready
	loanMore   = 1
	loanLast   = 2
	loanFailed = 3 // the loan is over, and the rest of the answer says why
)

// loanQuestion is the payload of seedLoan.
type loanQuestion struct {
	point   backup.ID
	turn    uint64 // the first is 1
	what    uint8
	numbers []uint64
}

func (q *loanQuestion) append(dst []byte) []byte {
	dst = append(codec.AppendU64(append(dst, q.point[:]...), q.turn), q.what)
	for _, n := range q.numbers {
		dst = codec.AppendU64(dst, n)
	}
	return dst
}

func parseLoanQuestion(b []byte) (loanQuestion, error) {
	r := codec.NewReader(b)
	q := loanQuestion{point: r.Array16(), turn: r.U64(), what: r.U8()}
	for r.Len() >= 8 && r.Err() == nil && len(q.numbers) < loanBounds {
		q.numbers = append(q.numbers, r.U64())
	}
	if q.turn == 0 || (q.what == loanOpen) != (q.turn == 1) || !q.hasItsNumbers() {
		r.Fail(errSeedMessage)
	}
	return q, r.Done()
}

func (q *loanQuestion) hasItsNumbers() bool {
	switch q.what {
	case loanHasPoint, loanBodies:
		return len(q.numbers) == 2
	case loanSecrets:
		return len(q.numbers) == 1
	case loanWeigh:
		return len(q.numbers) >= 2 && slices.IsSorted(q.numbers)
	}
	return q.what <= loanCheck && len(q.numbers) == 0
}

// loanHeadBytes is the size of an answer without records.
const loanHeadBytes = 2

func loanAnswer(state uint8) []byte { return []byte{seedVersion, state} }

func loanFailure(reason string) []byte { return append(loanAnswer(loanFailed), reason...) }
