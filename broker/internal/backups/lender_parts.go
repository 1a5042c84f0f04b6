package backups

import (
	"context"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/process"
)

// loanParts has a handler for each part of a loan. A handler appends the records of its result to the loan's page.
var loanParts = peerrpc.NewTable(
	peerrpc.Handle(func(*loan, *peerrpc.LoanNext) error { return peerrpc.ErrMalformed }), // answerTurn serves it.
	peerrpc.Handle(func(l *loan, _ *peerrpc.LoanOpen) error { return l.addNumber(l.index) }),
	peerrpc.Handle(beforeRelease((*loan).addRows)),
	peerrpc.Handle(beforeRelease((*loan).addHasPoint)),
	peerrpc.Handle(beforeRelease((*loan).addWeights)),
	peerrpc.Handle((*loan).releaseRows),
	peerrpc.Handle((*loan).addBodies),
	peerrpc.Handle((*loan).addSecrets),
	peerrpc.Handle(func(l *loan, _ *peerrpc.LoanCheck) error { return l.reader.checkReplica() }),
	peerrpc.Handle((*loan).addExactness),
)

// beforeRelease wraps a handler that reads the rows at the point, so that it fails once those rows are released.
func beforeRelease[P any](handler func(*loan, P) error) func(*loan, P) error {
	return func(l *loan, part P) error {
		if l.released {
			return peerrpc.ErrMalformed
		}
		return handler(l, part)
	}
}

// addRows writes all rows at the point to the loan's pages.
func (l *loan) addRows(*peerrpc.LoanRows) error {
	return l.reader.eachRow(func(key, row []byte) error {
		err := l.makeRoom(len(key) + len(row))
		l.page = codec.AppendBytes(codec.AppendBytes(l.page, key), row)
		return err
	})
}

// addHasPoint writes to the page whether the rows contain the point of an earlier backup.
func (l *loan) addHasPoint(part *peerrpc.LoanHasPoint) error {
	has, err := l.reader.hasPoint(part.Point)
	l.page = peerrpc.Encode(l.page, func(f *peerrpc.Fields) { f.Bool(&has) })
	return err
}

// addWeights writes the number of live messages to the pages, and then the live bytes between each two bounds.
func (l *loan) addWeights(part *peerrpc.LoanWeigh) error {
	liveBytes, messages, err := l.reader.weighEntries(part.Bounds)
	if err != nil {
		return err
	}
	for _, number := range append([]int64{messages}, liveBytes...) {
		if err := l.addNumber(uint64(number)); err != nil {
			return err
		}
	}
	return nil
}

// releaseRows ends the scan of the rows at the point. Later requests for those rows fail.
func (l *loan) releaseRows(*peerrpc.LoanRelease) error {
	l.released = true
	return l.reader.releaseRows()
}

// addBodies writes the live bodies of a range of entries to the pages.
func (l *loan) addBodies(part *peerrpc.LoanBodies) error {
	return l.reader.eachBody(part.From, part.To, func(b backup.Body) error {
		err := l.makeRoom(len(b.Record))
		l.page = b.Append(l.page)
		return err
	})
}

// addSecrets writes the mailboxes' secrets to the pages. It fails unless the scan of the rows has ended.
func (l *loan) addSecrets(part *peerrpc.LoanSecrets) error {
	if !l.released {
		return peerrpc.ErrMalformed
	}
	return l.reader.eachSecret(part.LedgerEntries, func(s backup.Secret) error {
		err := l.makeRoom(len(s.Keyring))
		l.page = s.Append(l.page)
		return err
	})
}

// addExactness writes to the page whether the bodies and secrets were those of the point.
func (l *loan) addExactness(*peerrpc.LoanExactness) error {
	code, err := l.reader.reportExactness()
	l.page = append(l.page, byte(code))
	return err
}

// addNumber writes a uvarint to the page.
func (l *loan) addNumber(number uint64) error {
	err := l.makeRoom(0)
	l.page = codec.AppendUvarint(l.page, number)
	return err
}

const (
	// loanPageBytes limits the records of a page, unless it has only one. The reply has two more bytes.
	loanPageBytes = 512<<10 - 2
	// recordSlack is an upper bound for the fields of a record that have a fixed maximum size.
	recordSlack = 128
)

// makeRoom sends the page if a record with this many bytes of variable size does not fit.
func (l *loan) makeRoom(bytes int) error {
	if len(l.page) == 0 || len(l.page)+bytes+recordSlack <= loanPageBytes {
		return nil
	}
	err := l.sendPage(peerrpc.LoanMore)
	l.page = make([]byte, 0, loanPageBytes)
	process.Yield()
	return err
}

// sendPage hands the current page to the request that asks for it. It blocks until there is room, or the loan ends.
func (l *loan) sendPage(state peerrpc.LoanState) error {
	select {
	case l.pages <- peerrpc.LoanPage{State: state, Data: l.page}:
		return nil
	case <-l.ctx.Done():
		return context.Cause(l.ctx)
	}
}
