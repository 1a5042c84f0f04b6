package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

const (
	// seedPageBytes is how many bytes of rows answer one question.
	seedPageBytes = 1 << 20
	// seedIdle is how long a seed is kept for a node that asks for nothing. A seed holds back compactions, so it must
	// not stay for long.
	seedIdle = 2 * time.Minute
)

// seedGiver gives seeds to nodes that lack what is no longer in the logs. Each node can have one at a time.
type seedGiver struct {
	node  *Node
	mu    sync.Mutex
	gifts map[string]*gift // by node
}

// gift is a seed that another node is taking.
type gift struct {
	id    [16]byte
	asked atomic.Int64 // when the other node last asked, in unix seconds

	turn sync.Mutex    // held while the seed is used
	seed *storage.Seed // nil once it is over
}

func (g *gift) end() {
	g.turn.Lock()
	defer g.turn.Unlock()
	if g.seed != nil {
		g.seed.Close()
		g.seed = nil
	}
}

// answer answers a question of another node about a seed or a digest.
func (d *seedGiver) answer(node string, question []byte) ([]byte, error) {
	q, err := parseSeedQuestion(question)
	if err != nil {
		return nil, err
	}
	if _, typed := d.node.rpc.Local[peerrpc.Op(q.what)]; typed {
		return d.node.rpc.Local.Serve(node, question)
	}
	switch q.what {
	case seedBegin:
		return d.begin(node, q.id)
	case seedBackup:
		return d.node.backups.runner.answer(q.id)
	case seedLoan:
		return d.node.backups.lender.answer(node, q.group, q.payload)
	case seedTrial:
		return d.node.backups.checker.answerTrial(&q), nil
	case seedChecked:
		return d.node.backups.checker.answerChecked(q.address), nil
	case seedSetup:
		return d.node.answerSetup()
	case seedStanding:
		return d.node.answerStanding(), nil
	case seedMove:
		return d.node.layouts.answerMove(node, &q)
	case seedHoldings:
		return d.node.holdings.answer(node, q.payload)
	case seedConfirm:
		return d.node.placer.answerConfirm(node, &q)
	}
	d.mu.Lock()
	g := d.gifts[node]
	d.mu.Unlock()
	if g == nil || g.id != q.id {
		return nil, raftlog.ErrNotFound
	}
	if q.what == seedEnd {
		d.replace(node, nil)
		return []byte{seedVersion}, nil
	}
	g.asked.Store(time.Now().Unix())
	page, err := g.page(&q, question)
	if err != nil {
		d.node.repeated.Error("cannot serve a snapshot request from another node", "node", node, "err", err)
	}
	return page, err
}

func (g *gift) page(q *seedQuestion, question []byte) ([]byte, error) {
	g.turn.Lock()
	defer g.turn.Unlock()
	if g.seed == nil {
		return nil, raftlog.ErrNotFound
	}
	room := make([]byte, seedPageHeadBytes, seedPageHeadBytes+seedPageBytes)
	page, last, err := g.seed.Page(room, q.store, q.behind, seedPageBytes)
	if err != nil {
		return nil, err
	}
	sealSeedPage(page, question, last)
	return page, nil
}

// begin makes a seed of the rows that this node has now. It takes the place of a seed that the other node has begun
// before.
func (d *seedGiver) begin(node string, id [16]byte) ([]byte, error) {
	n := d.node
	if n.joined.Load() == nil {
		return nil, raftlog.ErrNotFound // this node has not started itself yet
	}
	ctx, cancel := context.WithTimeout(context.Background(), seedIdle)
	defer cancel()
	if err := n.flushStores(ctx); err != nil { // only a flush records in keys/ how far it is
		return nil, err
	}
	g := &gift{id: id, seed: n.stores.Seed()}
	g.asked.Store(time.Now().Unix())
	offer := seedOffer{format: storage.Format, diskBytes: g.seed.DiskBytes()}
	for group := range uint16(n.o.Groups + 1) {
		a, err := g.seed.Applied(group)
		if err != nil {
			g.end()
			return nil, err
		}
		offer.applied = append(offer.applied, a)
	}
	d.replace(node, g)
	n.log.Info("sending a snapshot to another node", "node", node, "bytes", offer.diskBytes)
	return offer.append(nil), nil
}

// replace ends the seed that a node is taking. If g is not nil, it becomes the node's new seed.
func (d *seedGiver) replace(node string, g *gift) {
	d.mu.Lock()
	old := d.gifts[node]
	delete(d.gifts, node)
	if g != nil {
		if d.gifts == nil {
			d.gifts = map[string]*gift{}
		}
		d.gifts[node] = g
	}
	d.mu.Unlock()
	if old != nil {
		old.end()
	}
}

// tidy ends the seeds that nobody has asked for since some time.
func (d *seedGiver) tidy(since time.Time) {
	d.mu.Lock()
	var idle []string
	for node, g := range d.gifts {
		if g.asked.Load() < since.Unix() {
			idle = append(idle, node)
		}
	}
	d.mu.Unlock()
	for _, node := range idle {
		d.replace(node, nil)
	}
}

// close ends all seeds. Call it after the last question, and before the stores close.
func (d *seedGiver) close() { d.tidy(time.Now().Add(time.Hour)) }
