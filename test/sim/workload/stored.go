package workload

import (
	"context"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	deadFor = map[string]world.Event{
		"failures": world.Declare("dead letter after failures"),
		"verdict":  world.Declare("dead letter by verdict"),
		"expired":  world.Declare("dead letter by expiry"),
	}
	actedOn = [...]world.Event{
		model.Cancel:  world.Declare("delayed message cancelled"),
		model.Requeue: world.Declare("dead letter requeued"),
		model.Discard: world.Declare("dead letter discarded"),
	}
)

// deadLetters lists the dead letters of b. known are those that the model can attribute to a message.
func (t *turn) deadLetters(ctx context.Context, b *mailbox) (all, known []uint64, err error) {
	call := t.model.Snapshot()
	list, err := client.Collect(b.owner.client().DeadMessages(ctx, client.DeadFilter{Mailbox: b.name}))
	call.End(outcome(err))
	t.failed(err, "list the dead letters of %s", b.name)
	for _, d := range list {
		all = append(all, d.Seq)
		dead := model.DeadLetter{Seq: d.Seq, Reason: d.Reason, Attempts: d.Attempts, Failures: d.Failures}
		if t.model.SawDead(b.name, call, dead) {
			known = append(known, d.Seq)
		}
		if e, ok := deadFor[d.Reason]; ok {
			t.world.Count(e)
		}
	}
	return all, known, err
}

// act cancels, requeues or discards messages of b.
func (t *turn) act(b *mailbox, a model.Action, seqs ...uint64) bool {
	c := b.owner.client()
	request := [...]func(context.Context, string, ...uint64) (int, error){
		model.Cancel: c.CancelScheduled, model.Requeue: c.RequeueDead, model.Discard: c.DiscardDead,
	}[a]
	return t.actWith(b, a, seqs, func(ctx context.Context) (int, error) { return request(ctx, b.name, seqs...) })
}

// actWith records a request that performs an action, and reports whether it affected all the messages.
func (t *turn) actWith(b *mailbox, a model.Action, seqs []uint64, request func(context.Context) (int, error)) bool {
	if len(seqs) == 0 {
		return false
	}
	ctx, cancel := t.deadline()
	defer cancel()
	call := t.model.Act(b.name, a, seqs...)
	n, err := request(ctx)
	t.world.Add(actedOn[a], n)
	result := outcome(err)
	if !t.failed(err, "%v %v of %s", a, seqs, b.name) && n < len(seqs) {
		result = model.Unknown // a retry does not count what the first attempt has done
	}
	call.End(result)
	return result == model.Succeeded
}
