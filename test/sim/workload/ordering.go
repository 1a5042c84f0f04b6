package workload

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	predecessorFailed = world.Declare("send failed with its predecessor")
	runReceived       = world.Declare("several messages of a key received at once")
	busyKeyProbed     = world.Declare("ordering key still served after the faults")
)

// busyKey is the ordering key that the operations share.
const busyKey = "busy"

// writeEvents returns letters of one sender with a few ordering keys. Some fail or have a short delay.
func (t *turn) writeEvents(n int) []*letter {
	from, own := t.anySender(), fmt.Sprint("order-", t.serial.Add(1))
	letters := make([]*letter, n)
	for i := range letters {
		features := []feature{inOrder(pick(t, []string{own, own, own + "b", busyKey}))}
		switch n := t.rng.IntN(100); {
		case n < 8:
			features = append(features, header(fate, failing))
		case n < 20:
			features = append(features, after(t.between(time.Second, 5*time.Second)))
		case n < 50:
			features = append(features, option(client.FailFast()))
		}
		if t.chance(15) {
			features = append(features, withReceipt())
		}
		letters[i] = t.write(from, features...)
	}
	return letters
}

// sendEvents sends n letters with ordering keys through a Sender that has several batches in flight.
func (t *turn) sendEvents(b *mailbox, n int) {
	ctx, cancel := t.deadline()
	defer cancel()
	gap := pick(t, []time.Duration{0, 2 * time.Millisecond, 300 * time.Millisecond})
	t.stream(ctx, t.writeEvents(n), b, pick(t, []pipelining{pipelined, gapless}), func() { t.pause(0, gap) })
}

func sendInOrder(t *turn) {
	t.sendEvents(pick(t, slices.Concat([]*mailbox{t.jobs}, t.ordered, t.pulled)), 3+t.rng.IntN(4))
}

// workInOrder lets two workers compete for the keys of a new mailbox, while its dead letters are requeued.
func workInOrder(t *turn) {
	s := model.Settings{TTL: longTTL, Lease: 3 * time.Second, Failures: 1 + t.rng.IntN(2), Strict: t.chance(30),
		Continue: t.chance(30), Turns: t.chance(50)}
	b, ok := t.create(t.jobs.owner, "pipeline", s)
	if !ok {
		return
	}
	if t.sendEvents(b, 8); t.chance(60) {
		t.receiveWith(b.owner, model.Request{From: b.name, Max: 6, PerKey: 4})
	}
	ctx, cancel := context.WithTimeout(t.stop, 20*time.Second)
	var running sync.WaitGroup
	for _, process := range []func() *client.Client{b.owner.client, b.owner.replica} {
		w := worker{owner: b.owner, client: process, from: b.name, batch: t.chance(30), handle: (*turn).handle}
		if !w.batch && t.chance(30) {
			w.perKey = 1
		}
		t := t.fork()
		running.Go(func() { t.work(ctx, w) })
	}
	for i := 0; i < 2 && t.pause(3*time.Second, 7*time.Second); i++ {
		dead, _, _ := t.deadLetters(ctx, b)
		t.act(b, model.Requeue, dead...)
	}
	t.pause(2*time.Second, 5*time.Second)
	cancel()
	running.Wait()
}

// groupByKey groups the messages of one result of Receive. Those with one ordering key form a run, and must be handled
// in its order. Every other message is a run by itself.
func (t *turn) groupByKey(all []*delivery) (runs [][]*delivery) {
	places := map[[2]string]int{}
	for _, d := range all {
		key := d.Headers[orderKey]
		if t.named(d.Mailbox).settings.Strict {
			key = d.Mailbox
		}
		if i, ok := places[[2]string{d.Mailbox, key}]; ok && key != "" {
			runs[i] = append(runs[i], d)
			t.world.Count(runReceived)
		} else {
			places[[2]string{d.Mailbox, key}], runs = len(runs), append(runs, []*delivery{d})
		}
	}
	return runs
}

// probeKeys checks that no key is stuck in a worker after the faults, and that held keys hold up no other key.
func (t *turn) probeKeys() {
	t.probe(t.jobs, inOrder(fmt.Sprint("probe-", t.serial.Add(1))))
	// After a jump of the clocks, a delay can last for as long as the jump, and it holds up its key.
	if skew := t.world.Skew(t.began); skew.Held || skew.Ahead+skew.Behind > time.Minute {
		return
	}
	each(t, t.ordered, func(t *turn, b *mailbox) {
		if t.probe(b, inOrder(busyKey)) {
			t.world.Count(busyKeyProbed)
		}
	})
}

// sendByPriority buries two messages under so many of a higher priority that they need their turns.
func sendByPriority(t *turn) {
	b, ok := t.create(t.owners[1], "ranked", model.Settings{TTL: longTTL, Lease: 5 * time.Second, Turns: t.chance(30)})
	if !ok {
		return
	}
	low := client.PriorityLow + client.Priority(t.rng.IntN(3))
	from, letters := t.anySender(), make([]*letter, 26)
	for i := range letters {
		p := low
		if i >= 2 {
			p += client.Priority(1 + t.rng.IntN(int(client.PriorityUrgent-low)))
		}
		letters[i] = t.write(from, priority(p))
	}
	ctx, cancel := t.deadline()
	defer cancel()
	t.stream(ctx, letters, b, oneBatch, func() {})
	for i := 0; i < 5 && t.pause(0, 2*time.Second); i++ {
		all, _ := t.pull(b.owner, model.Request{From: b.name, Max: 6}, 0)
		t.ackAll(b, all)
	}
}
