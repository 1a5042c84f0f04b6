package question_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/internal/question/questiontest"
	"github.com/sealmq/sealmq/test/sim/bubble"
)

type echo struct{ text, reply string }

func (*echo) Op() peerrpc.Op                    { return 200 }
func (q *echo) RequestFields(f *peerrpc.Fields) { f.Text(&q.text) }
func (q *echo) ReplyFields(f *peerrpc.Fields)   { f.Text(&q.reply) }

var table = question.NewTable(question.Handle(func(ctx context.Context, group uint16, q *echo) error {
	q.reply = fmt.Sprint(q.text, " from group ", group)
	return ctx.Err()
}))

func TestHandlerGetsTheGroupAndContextOfAQuestion(t *testing.T) {
	peer, q := &questiontest.Asker{Table: table, Group: 7}, &echo{text: "hello"}
	if err := peer.AskPeer(t.Context(), question.Quick, q); err != nil || q.reply != "hello from group 7" {
		t.Errorf("the reply is %q, %v", q.reply, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := table.Answer(ctx, 7, q); !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled question returned %v", err)
	}
}

func TestMalformedQuestionsAreRefused(t *testing.T) {
	for _, encoded := range [][]byte{{}, {201, 1, 'a'}, {200, 2, 'a'}} { // empty, of an unknown type, and cut off
		if q, err := table.Decode(encoded); q != nil || !errors.Is(err, peerrpc.ErrMalformed) {
			t.Errorf("%x is decoded as %v, %v", encoded, q, err)
		}
	}
}

func TestSplitByLocalityKeepsTheOrder(t *testing.T) {
	g := []*questiontest.Asker{{Remote: true}, {}, {}, {Remote: true}}
	local, remote := question.SplitByLocality(g)
	if !slices.Equal(local, g[1:3]) || !slices.Equal(remote, []*questiontest.Asker{g[0], g[3]}) {
		t.Errorf("%v is split into %v and %v", g, local, remote)
	}
}

// The error is that of the first failed group in the list, although another group fails earlier.
func TestForEachGroupAwaitsAllGroupsAtOnce(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		delays := []time.Duration{3 * time.Second, 2 * time.Second, time.Second}
		failures := []error{nil, errors.New("late"), errors.New("early")}
		start, ended := time.Now(), make([]time.Duration, len(delays))
		err := question.ForEachGroup(delays, func(i int, delay time.Duration) error {
			time.Sleep(delay)
			ended[i] = time.Since(start)
			return failures[i]
		})
		if !errors.Is(err, failures[1]) || !slices.Equal(ended, delays) {
			t.Errorf("the error is %v, and the calls ended after %v", err, ended)
		}
	})
}
