package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/exactness"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

// loanReader is the [groupReader] of a replica on another node. That node ends the loan when the run is over.
type loanReader struct {
	*env
	ctx    context.Context
	holder string
	point  backup.ID
	group  uint16
	turn   uint64
	points map[[16]byte]bool // results of hasPoint
}

// openLoan waits until another node's replica of a group has come to a point, and returns a reader and the point's
// index.
func (e *env) openLoan(ctx context.Context, holder string, group uint16, point backup.ID) (
	_ groupReader, index uint64, err error) {
	waiting, cancel := context.WithTimeoutCause(ctx, e.o.PointTimeout/holderShare, errLagging)
	defer cancel()
	l := &loanReader{env: e, ctx: waiting, holder: holder, point: point, group: group, points: map[[16]byte]bool{}}
	err = l.readPart(&peerrpc.LoanOpen{}, func(r *codec.Reader) error {
		index = r.Uvarint()
		return nil
	})
	l.ctx = ctx
	return l, index, err
}

// readPart requests a part, and calls readRecord until it has read the whole result.
func (l *loanReader) readPart(part peerrpc.Request, readRecord func(*codec.Reader) error) error {
	for {
		page, err := l.fetchPage(part)
		if err != nil {
			return l.wrapError(err)
		}
		for r := codec.NewReader(page.Data); r.Len() > 0; {
			if readRecord == nil {
				return l.wrapError(peerrpc.ErrMalformed)
			}
			err := readRecord(&r)
			if r.Err() != nil {
				return l.wrapError(peerrpc.ErrMalformed)
			}
			if err != nil {
				return err
			}
		}
		if page.State == peerrpc.LoanLast {
			return nil
		}
		part = &peerrpc.LoanNext{}
	}
}

// wrapError adds the group and the lending node to an error.
func (l *loanReader) wrapError(err error) error {
	return fmt.Errorf("reading group %d from node %s: %w", l.group, l.holder, err)
}

// fetchPage repeats the call of the next turn until it has its page. Once the loan has begun, it outlasts a short loss
// of the connection.
func (l *loanReader) fetchPage(part peerrpc.Request) (*peerrpc.LoanPage, error) {
	l.turn++
	call := &peerrpc.Loan{Group: l.group, Point: l.point, Turn: l.turn, Part: peerrpc.AppendRequest(nil, part)}
	for heard := time.Now(); ; {
		err := l.o.Peers.Remote.Call(l.ctx, l.holder, call)
		switch {
		case l.ctx.Err() != nil:
			return nil, context.Cause(l.ctx)
		case errors.Is(err, peerrpc.ErrMalformed):
			return nil, err
		case err != nil:
			if call.Opens() || time.Since(heard) > runnerSilence*l.o.RaftTimeout {
				return nil, errors.New("the node does not respond")
			}
		case call.Reply.State == peerrpc.LoanFailed:
			return nil, errors.New(string(call.Reply.Data))
		case call.Reply.State == peerrpc.LoanWait:
			heard = time.Now()
		default:
			return &call.Reply, nil
		}
		if err := beat.Sleep(l.ctx, fastPoll); err != nil {
			return nil, err
		}
	}
}

// eachRow calls fn with each row of the group at the run's point. It asks the lending node.
func (l *loanReader) eachRow(fn func(key, row []byte) error) error {
	return l.readPart(&peerrpc.LoanRows{}, func(r *codec.Reader) error {
		key := r.Bytes(r.Len())
		if row := r.Bytes(r.Len()); r.Err() == nil {
			return fn(key, row)
		}
		return nil
	})
}

// hasPoint reports whether the rows contain the point of an earlier backup. It asks the lending node.
func (l *loanReader) hasPoint(point [16]byte) (bool, error) {
	if has, known := l.points[point]; known {
		return has, nil
	}
	err := l.readPart(&peerrpc.LoanHasPoint{Point: point}, func(r *codec.Reader) error {
		l.points[point] = r.U8() == 1
		return nil
	})
	return l.points[point], err
}

// weighEntries returns the live bytes between each two of the ascending log indexes in bounds, and the number of live
// messages. It asks the lending node.
func (l *loanReader) weighEntries(bounds []uint64) (liveBytes []int64, messages int64, err error) {
	for len(bounds) > 1 {
		some := bounds[:min(len(bounds), peerrpc.MaxLoanBounds)]
		var result []int64
		err := l.readPart(&peerrpc.LoanWeigh{Bounds: some}, func(r *codec.Reader) error {
			result = append(result, int64(r.Uvarint()))
			return nil
		})
		if err != nil {
			return nil, 0, err
		} else if len(result) != len(some) {
			return nil, 0, l.wrapError(peerrpc.ErrMalformed)
		}
		liveBytes = slices.Concat(liveBytes, result[1:])
		messages = messages + result[0]
		bounds = bounds[len(some)-1:]
	}
	return liveBytes, messages, nil
}

// releaseRows ends the reading of the rows at the run's point. It asks the lending node.
func (l *loanReader) releaseRows() error { return l.readPart(&peerrpc.LoanRelease{}, nil) }

// eachBody calls fn with the bodies of the entries in [from, to) that were live at the run's point. It asks the lending
// node.
func (l *loanReader) eachBody(from, to uint64, fn func(backup.Body) error) error {
	return l.readPart(&peerrpc.LoanBodies{From: from, To: to}, func(r *codec.Reader) error {
		b := backup.ReadBody(r)
		if len(b.Record) == 0 {
			b.Record = nil // no node could read it
		}
		if r.Err() == nil {
			return fn(b)
		}
		return nil
	})
}

// eachSecret calls fn with the secret of each mailbox that is not erased. It asks the lending node.
func (l *loanReader) eachSecret(ledgerEntries uint64, fn func(backup.Secret) error) error {
	return l.readPart(&peerrpc.LoanSecrets{LedgerEntries: ledgerEntries}, func(r *codec.Reader) error {
		if s := backup.ReadSecret(r); r.Err() == nil {
			return fn(s)
		}
		return nil
	})
}

// reportExactness returns whether the bodies and secrets that were read are exactly those at the run's point. It asks
// the lending node.
func (l *loanReader) reportExactness() (code exactness.Code, err error) {
	err = l.readPart(&peerrpc.LoanExactness{}, func(r *codec.Reader) error {
		code = exactness.Code(r.U8())
		return nil
	})
	return code, err
}

// checkReplica asks the lending node whether its replica still runs, and returns an error if it does not.
func (l *loanReader) checkReplica() error { return l.readPart(&peerrpc.LoanCheck{}, nil) }

func (l *loanReader) close() {}
