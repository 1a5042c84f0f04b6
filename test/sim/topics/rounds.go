package topics

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/simnet"
	"github.com/sealmq/sealmq/test/sim/world"
)

const (
	rounds = 30
	// A fault lasts for up to faultFor, and subscribers change during as much time.
	faultFor = 1500 * time.Millisecond
	// callers is the number of goroutines that publish to each topic.
	callers = 3
)

// places has the number of subscribers of each topic. The small topic is often left without a recipient.
var places = []struct {
	prefix string
	size   int
}{{"news.many.", 3}, {"news.one.", 1}}

var (
	createdAgain = declare("mailbox created again by its owner")
	takenOver    = declare("mailbox name taken by a stranger")
	answersLost  = declare("answers to the publisher lost")
	leaderKilled = declare("leader killed")
)

// A place has one subscriber of a topic at a time.
type place struct {
	stem    string // of its names
	tenure  int    // selects the name and its rightful owner
	rng     *rand.Rand
	present *mailbox // nil while it is free
}

// playRounds publishes through one fault after another, while the subscribers change.
func (r *run) playRounds() {
	var all []*place
	for _, topic := range places {
		for i := range topic.size {
			stem := fmt.Sprint(topic.prefix, i)
			p := &place{stem: stem, rng: r.world.Rand(stem)}
			r.occupy(p)
			all = append(all, p)
		}
	}
	for round := 0; round < rounds && r.world.AwaitHealthy(r.ctx); round++ {
		r.playRound(round, all)
	}
	for _, p := range all {
		if p.present != nil {
			r.unsubscribe(p.present)
		}
	}
}

// playRound returns when all its calls have ended. Nothing changes meanwhile that could free a call which is stuck.
func (r *run) playRound(round int, all []*place) {
	var publishing, changing sync.WaitGroup
	ctx, stop := context.WithCancel(r.ctx)
	for _, topic := range places {
		for i := range callers {
			rng := r.world.Rand(fmt.Sprint("caller ", round, topic.prefix, i))
			publishing.Go(func() { r.keepPublishing(ctx, rng, topic.prefix+"*") })
		}
	}
	world.Sleep(ctx, 300*time.Millisecond)
	for _, p := range all {
		if p.present == nil || p.rng.IntN(3) > 0 {
			changing.Go(func() { r.change(p) })
		}
	}
	r.injectFault(r.world.Rand(fmt.Sprint("fault ", round)))
	changing.Wait()
	world.Sleep(ctx, 200*time.Millisecond)
	stop()
	publishing.Wait()
}

func (r *run) keepPublishing(ctx context.Context, rng *rand.Rand, topic string) {
	for pause(ctx, rng, 0, 500*time.Millisecond) {
		p := r.newPublication(topic)
		var options []client.SendOption
		if rng.IntN(6) == 0 {
			options = append(options, client.Key(p.body))
		}
		if rng.IntN(6) == 0 {
			options = append(options, client.FailFast())
		}
		r.publish(p, options...)
	}
}

// change deletes the mailbox of a place, and mostly creates another one.
func (r *run) change(p *place) {
	pause(r.ctx, p.rng, 0, faultFor)
	former := p.present
	if former != nil {
		r.unsubscribe(former)
		p.present = nil
	}
	switch n := p.rng.IntN(6); {
	case former == nil:
	case former.owner == stranger || n < 2:
		p.tenure++
	case n == 2:
		return
	case n == 3 && p.rng.IntN(2) == 0: // No pin keeps a named stranger from getting copies under a name of its own.
		p.present = r.subscribe(p.stem+"-"+stranger, stranger)
		return
	case n == 3:
		p.present = r.subscribe(former.name, stranger)
		r.world.Count(takenOver)
		return
	default:
		r.world.Count(createdAgain)
	}
	r.occupy(p)
}

// occupy creates the mailbox of a place's tenure. A name never returns to an earlier owner, whose title would be older
// than the publisher's pin.
func (r *run) occupy(p *place) {
	var settings []client.Setting
	if p.rng.IntN(5) == 0 {
		settings = append(settings, client.OpensSetting(client.OpensAll)) // It takes shared bodies.
	}
	p.present = r.subscribe(fmt.Sprint(p.stem, "-", p.tenure/len(owners)), owners[p.tenure%len(owners)], settings...)
}

// injectFault kills a leader, or holds back the answers that the publisher gets from a leader or from all nodes.
func (r *run) injectFault(rng *rand.Rand) {
	w := r.world
	nodes, kind := []*world.Node{w.Leader(rng.IntN(w.Groups() + 1))}, rng.IntN(6)
	if kind == 0 {
		w.Count(leaderKilled)
		nodes[0].Kill()
		pause(r.ctx, rng, faultFor/4, faultFor)
		nodes[0].Start()
		return
	}
	if kind > 3 {
		nodes = w.Nodes()
	}
	w.Logf("nothing gets from %v to the publisher", nodes)
	heal := w.Cut(world.Links(world.Hosts(nodes...), []*simnet.Host{w.Identity(publisher).Host()}))
	from := time.Now()
	pause(r.ctx, rng, faultFor/4, faultFor)
	if kind > 3 {
		r.mu.Lock()
		r.history.silences = append(r.history.silences, period{from, time.Now()})
		r.mu.Unlock()
	}
	reset := rng.IntN(4) > 0
	if heal(reset) && reset {
		w.Count(answersLost)
	}
	w.Logf("the links are healed, with a reset: %v", reset)
}
