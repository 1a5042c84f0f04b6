package clustertest

import (
	"testing"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func sendMany(sends ...*wire.Send) *wire.SendMany {
	m := &wire.SendMany{}
	for _, s := range sends {
		m.Sends = append(m.Sends, s.Append(nil))
	}
	return m
}

func answersOf(t testing.TB, m wire.Message) (all []wire.Message) {
	t.Helper()
	for _, a := range Expect[*wire.SendManyReply](t, m).Answers {
		answer := wire.New(a.Type)
		if err := answer.Decode(a.Payload); err != nil {
			t.Fatal(err)
		}
		all = append(all, answer)
	}
	return all
}

func TestEachOfManySendsHasItsOwnAnswer(t *testing.T) {
	Simulate(t, testEachOfManySendsHasItsOwnAnswer)
}

func testEachOfManySendsHasItsOwnAnswer(t *testing.T) {
	c := StartCluster(t, 1, 2, nil)
	c.Grant(t, "alice", wire.ActionManage, "alice.>")
	c.Grant(t, "bob", wire.ActionManage, "bob.>")
	one, two := NewSender(c.Mailbox(t, "alice", "alice.one")), NewSender(c.Mailbox(t, "alice", "alice.two"))
	foreign := NewSender(c.Mailbox(t, "bob", "bob.box"))
	conn := c.Dial(t, "n1", "alice")
	first, second, strange := one.Batch(Sealed(50)), one.Batch(Sealed(50)), two.Batch(Sealed(50))
	second.LowestUnanswered = first.LowestUnanswered
	strange.Options = wire.Options{{Tag: 99 | wire.OptionCritical}}
	m := sendMany(first, foreign.Batch(Sealed(50)), strange, second)
	for _, again := range []bool{false, true} {
		answers := answersOf(t, conn.Call(m))
		Refused(t, answers[1], wire.CodeMailboxGone)
		Refused(t, answers[2], wire.CodeUnsupported)
		for i, a := range []wire.Message{answers[0], answers[3]} {
			if r := Results(t, a, wire.CodeOK)[0]; r.Seq != uint64(i+1) || r.Duplicate != again {
				t.Errorf("message %d, repeated %v: %+v", i+1, again, r)
			}
		}
	}
	if answers := answersOf(t, conn.Call(sendMany())); len(answers) != 0 {
		t.Errorf("no sends have %d answers", len(answers))
	}
	conn.Request(&wire.SendMany{Sends: [][]byte{m.Sends[0], {1}}})
	last, _ := conn.Ended()
	Refused(t, last, wire.CodeBadRequest)
}
