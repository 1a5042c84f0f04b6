package clustertest

import (
	"testing"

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
	for _, a := range expect[*wire.SendManyReply](t, m).Answers {
		answer := wire.New(a.Type)
		if err := answer.Decode(a.Payload); err != nil {
			t.Fatal(err)
		}
		all = append(all, answer)
	}
	return all
}

func TestEachOfManySendsHasItsOwnAnswer(t *testing.T) {
	simulate(t, testEachOfManySendsHasItsOwnAnswer)
}

func testEachOfManySendsHasItsOwnAnswer(t *testing.T) {
	c := startCluster(t, 1, 2, nil)
	c.grant(t, "alice", wire.ActionManage, "alice.>")
	c.grant(t, "bob", wire.ActionManage, "bob.>")
	one, two := newSender(c.mailbox(t, "alice", "alice.one")), newSender(c.mailbox(t, "alice", "alice.two"))
	foreign := newSender(c.mailbox(t, "bob", "bob.box"))
	conn := c.dial(t, "n1", "alice")
	first, second, strange := one.batch(sealed(50)), one.batch(sealed(50)), two.batch(sealed(50))
	second.LowestUnanswered = first.LowestUnanswered
	strange.Options = wire.Options{{Tag: 99 | wire.OptionCritical}}
	m := sendMany(first, foreign.batch(sealed(50)), strange, second)
	for _, again := range []bool{false, true} {
		answers := answersOf(t, conn.call(m))
		refused(t, answers[1], wire.CodeMailboxGone)
		refused(t, answers[2], wire.CodeUnsupported)
		for i, a := range []wire.Message{answers[0], answers[3]} {
			if r := results(t, a, wire.CodeOK)[0]; r.Seq != uint64(i+1) || r.Duplicate != again {
				t.Errorf("message %d, repeated %v: %+v", i+1, again, r)
			}
		}
	}
	if answers := answersOf(t, conn.call(sendMany())); len(answers) != 0 {
		t.Errorf("no sends have %d answers", len(answers))
	}
	conn.request(&wire.SendMany{Sends: [][]byte{m.Sends[0], {1}}})
	last, _ := conn.ended()
	refused(t, last, wire.CodeBadRequest)
}
