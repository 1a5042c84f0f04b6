package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/codec"
)

// loanReader is the [groupReader] of a replica on another node. That node ends the loan when the run is over.
type loanReader struct {
	node   *Node
	ctx    context.Context
	holder string
	point  backup.ID
	group  uint16
	turn   uint64
	points map[[16]byte]bool // results of hasPoint
}

// borrow waits until another node's replica of a group has come to a point, and returns a reader and the point's index.
func (n *Node) borrow(ctx context.Context, holder string, group uint16, point backup.ID) (
	_ groupReader, index uint64, err error) {
	waiting, cancel := context.WithTimeoutCause(ctx, n.pointPatience()/holderShare, errLagging)
	defer cancel()
	l := &loanReader{node: n, ctx: waiting, holder: holder, point: point, group: group, points: map[[16]byte]bool{}}
	err = l.request(loanOpen, nil, func(r *codec.Reader) error {
		index = r.Uvarint()
		return nil
	})
	l.ctx = ctx
	return l, index, err
}

// request sends a request, and calls record until it has read the whole result.
func (l *loanReader) request(what uint8, numbers []uint64, record func(*codec.Reader) error) error {
	for last := false; !last; what, numbers = loanNext, nil {
		l.turn++
		page, err := l.page(loanQuestion{l.point, l.turn, what, numbers})
		if err != nil {
			return l.failed(err)
		}
		last = page[1] == loanLast
		for r := codec.NewReader(page[loanHeadBytes:]); r.Len() > 0; {
			if record == nil {
				return l.failed(errSeedMessage)
			}
			if err = record(&r); r.Err() != nil {
				return l.failed(errSeedMessage)
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

func (l *loanReader) failed(err error) error {
	return fmt.Errorf("reading group %d from node %s: %w", l.group, l.holder, err)
}

// page asks a question until it has its page. Once the loan has begun, it outlasts a short loss of the connection.
func (l *loanReader) page(q loanQuestion) ([]byte, error) {
	question := (&seedQuestion{what: seedLoan, group: l.group, payload: q.append(nil)}).append(nil)
	for heard := time.Now(); ; {
		answer, err := l.node.host.AskSeed(l.ctx, l.holder, question)
		switch {
		case l.ctx.Err() != nil:
		case err != nil:
			if q.what == loanOpen || time.Since(heard) > runnerSilence*l.node.o.RaftTimeout {
				return nil, errors.New("the node does not respond")
			}
		case len(answer) < loanHeadBytes || answer[0] != seedVersion || answer[1] > loanFailed:
			return nil, errSeedMessage
		case answer[1] == loanFailed:
			return nil, errors.New(string(answer[loanHeadBytes:]))
		case answer[1] == loanWait:
			heard = time.Now()
		default:
			return answer, nil
		}
		if err := background.Sleep(l.ctx, firstLooks); err != nil {
			return nil, err
		}
	}
}

func (l *loanReader) rows(fn func(key, row []byte) error) error {
	return l.request(loanRows, nil, func(r *codec.Reader) error {
		key := r.Bytes(r.Len())
		if row := r.Bytes(r.Len()); r.Err() == nil {
			return fn(key, row)
		}
		return nil
	})
}

func (l *loanReader) hasPoint(point [16]byte) (bool, error) {
	if has, known := l.points[point]; known {
		return has, nil
	}
	halves := []uint64{binary.BigEndian.Uint64(point[:8]), binary.BigEndian.Uint64(point[8:])}
	err := l.request(loanHasPoint, halves, func(r *codec.Reader) error {
		l.points[point] = r.U8() == 1
		return nil
	})
	return l.points[point], err
}

func (l *loanReader) weigh(bounds []uint64) (liveBytes []int64, messages int64, err error) {
	for len(bounds) > 1 {
		some := bounds[:min(len(bounds), loanBounds)]
		var result []int64
		err := l.request(loanWeigh, some, func(r *codec.Reader) error {
			result = append(result, int64(r.Uvarint()))
			return nil
		})
		if err != nil {
			return nil, 0, err
		} else if len(result) != len(some) {
			return nil, 0, l.failed(errSeedMessage)
		}
		liveBytes, messages, bounds = slices.Concat(liveBytes, result[1:]), messages+result[0], bounds[len(some)-1:]
	}
	return liveBytes, messages, nil
}

func (l *loanReader) releaseRows() error { return l.request(loanRelease, nil, nil) }

func (l *loanReader) bodies(from, to uint64, fn func(backup.Body) error) error {
	return l.request(loanBodies, []uint64{from, to}, func(r *codec.Reader) error {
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

func (l *loanReader) secrets(ledgerEntries uint64, fn func(backup.Secret) error) error {
	return l.request(loanSecrets, []uint64{ledgerEntries}, func(r *codec.Reader) error {
		if s := backup.ReadSecret(r); r.Err() == nil {
			return fn(s)
		}
		return nil
	})
}

func (l *loanReader) check() error { return l.request(loanCheck, nil, nil) }

func (l *loanReader) close() {}
