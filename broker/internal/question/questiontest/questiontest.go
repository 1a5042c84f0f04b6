// Package questiontest helps to test the packages that declare questions. Only tests import it.
package questiontest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
)

// Asker is a [question.Asker] without other nodes. Its table gives all answers, but those of AskPeer pass through their
// encodings.
type Asker struct {
	Table  question.Table
	Group  uint16
	Remote bool         // this node does not read the group in its own replica
	Down   atomic.Bool  // no other node answers
	Asked  atomic.Int64 // the number of calls of AskPeer
}

// ErrDown is the error of AskPeer while no other node answers.
var ErrDown = errors.New("no other node answers")

// ID returns the number of the group.
func (a *Asker) ID() uint16 { return a.Group }

// IsLocal implements [question.Asker].
func (a *Asker) IsLocal() bool { return !a.Remote }

// AnswerLocally implements [question.Asker].
func (a *Asker) AnswerLocally(ctx context.Context, q peerrpc.Call) error {
	return a.Table.Answer(ctx, a.Group, q)
}

// AskPeer implements [question.Asker].
func (a *Asker) AskPeer(ctx context.Context, _ time.Duration, q peerrpc.Call) error {
	a.Asked.Add(1)
	if a.Down.Load() {
		return ErrDown
	}
	received, err := a.Table.Decode(peerrpc.AppendRequest(nil, q))
	if err != nil {
		return err
	}
	if err := a.AnswerLocally(ctx, received); err != nil {
		return err
	}
	return peerrpc.Decode(peerrpc.Encode(nil, received.ReplyFields), q.ReplyFields)
}

// AnswerOrAsk implements [question.Asker].
func (a *Asker) AnswerOrAsk(ctx context.Context, within time.Duration, q peerrpc.Call) error {
	if a.IsLocal() {
		return a.AnswerLocally(ctx, q)
	}
	return a.AskPeer(ctx, within, q)
}

// CheckEncodings checks that the examples are encoded as in testdata/questions.txt, and that the table decodes them
// again, but no truncated form. Released nodes exchange the bytes in that file, so a line of it must never change.
//
// A decoded question must equal its example, unless it has the type of one of the values in inexact.
func CheckEncodings(t *testing.T, table question.Table, examples []peerrpc.Call, inexact ...peerrpc.Call) {
	t.Helper()
	var vectors strings.Builder
	for _, q := range examples {
		request := peerrpc.AppendRequest(nil, q)
		fmt.Fprintf(&vectors, "%x %x\n", request, peerrpc.Encode(nil, q.ReplyFields))
		got, err := table.Decode(request)
		if err != nil {
			t.Fatal(err)
		}
		for _, part := range [][2]func(*peerrpc.Fields){
			{q.RequestFields, got.RequestFields}, {q.ReplyFields, got.ReplyFields},
		} {
			encoded := peerrpc.Encode(nil, part[0])
			for n := range encoded {
				if peerrpc.Decode(encoded[:n], part[1]) == nil {
					t.Errorf("%T is decoded from %d of %d bytes", q, n, len(encoded))
				}
			}
			err := peerrpc.Decode(encoded, part[1])
			if err != nil || !bytes.Equal(peerrpc.Encode(nil, part[1]), encoded) {
				t.Errorf("%T has another encoding after decoding: %v", q, err)
			}
		}
		mayDiffer := slices.ContainsFunc(inexact, func(other peerrpc.Call) bool { return other.Op() == q.Op() })
		if !mayDiffer && !reflect.DeepEqual(got, q) {
			t.Errorf("%+v became %+v", q, got)
		}
	}
	if want, err := os.ReadFile("testdata/questions.txt"); string(want) != vectors.String() {
		t.Errorf("the encodings have changed (%v):\n%s", err, &vectors)
	}
}
