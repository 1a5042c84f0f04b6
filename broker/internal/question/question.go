// Package question is the common ground of the packages that ask about mail groups.
//
// A node may hold only some of the mail groups. A question is work that needs a replica of one of them, so a node that
// lacks the group sends the question to a node that holds it. One value, a [peerrpc.Call], contains both the question
// and its answer. A question may be answered more than once.
//
// A package declares its questions, and offers a [Row] for each. The server collects all rows in one [Table], and
// provides an [Asker] for each group. docs/internals/node-formats.md describes the encodings.
package question

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
)

const (
	// Room limits the items of a question or an answer, in bytes. The encoding must not exceed 1 MiB.
	Room = 512 << 10
	// Quick is how long a node waits for an answer that takes a few reads. Slow applies to listings, which are
	// throttled, and to commits.
	Quick = 2 * time.Second
	Slow  = 10 * time.Second
)

// ErrDeclined means that a node does not answer a question, for a reason that it need not log.
var ErrDeclined = errors.New("the node has declined to answer the question")

// Asker gets the answers to questions about one mail group.
type Asker interface {
	// IsLocal reports whether this node reads the group in its own replica.
	IsLocal() bool
	// AnswerLocally answers a question from this node's replica.
	AnswerLocally(ctx context.Context, q peerrpc.Call) error
	// AskPeer gets the answer from the group's leader, or else from another node that holds the group.
	AskPeer(ctx context.Context, within time.Duration, q peerrpc.Call) error
	// AnswerOrAsk is AnswerLocally if the group is local, and AskPeer otherwise.
	AnswerOrAsk(ctx context.Context, within time.Duration, q peerrpc.Call) error
}

// scope is what the handler of a question gets besides the question.
type scope struct {
	ctx   context.Context
	group uint16
}

// Row connects one type of question to the function that answers it.
type Row = peerrpc.Row[scope]

// Handle returns the row for the type of question that answer takes. answer fills in the answer from this node's
// replica of a group. Several calls of it may run at once.
func Handle[T any, Q interface {
	*T
	peerrpc.Call
}](answer func(ctx context.Context, group uint16, q Q) error) Row {
	return peerrpc.Handle(func(s scope, q Q) error { return answer(s.ctx, s.group, q) })
}

// Table routes questions to the functions that answer them.
type Table struct{ rows peerrpc.Table[scope] }

// NewTable returns a table of rows. It panics if two of them have the same operation.
func NewTable(rows ...Row) Table { return Table{peerrpc.NewTable(rows...)} }

// Decode reads a question that [peerrpc.AppendRequest] has written. It fails for a type that is not in the table.
func (t Table) Decode(encoded []byte) (peerrpc.Call, error) {
	q, err := t.rows.Decode(encoded)
	if err != nil {
		return nil, err
	}
	return q.(peerrpc.Call), nil
}

// Answer fills in the answer to a question about a group. The question's type must be in the table.
func (t Table) Answer(ctx context.Context, group uint16, q peerrpc.Call) error {
	return t.rows.Dispatch(scope{ctx, group}, q)
}

// SplitByLocality separates the groups that this node reads in its own replicas from the others.
func SplitByLocality[G Asker](groups []G) (local, remote []G) {
	for _, g := range groups {
		if g.IsLocal() {
			local = append(local, g)
		} else {
			remote = append(remote, g)
		}
	}
	return local, remote
}

// ForEachGroup calls do for all groups concurrently, and returns the error of the first group that failed.
func ForEachGroup[G any](groups []G, do func(i int, g G) error) error {
	failures := make([]error, len(groups))
	var all sync.WaitGroup
	for i, g := range groups {
		all.Go(func() { failures[i] = do(i, g) })
	}
	all.Wait()
	return cmp.Or(failures...)
}
