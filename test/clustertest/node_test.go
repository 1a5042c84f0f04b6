package clustertest

import (
	"context"
	"errors"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
)

// testNode is a running node together with the parts of it that tests inspect.
type testNode struct {
	*broker.Broker
	node.Opened
	node    *node.Node
	metrics prometheus.Gatherer
}

// openNode is broker.Open for tests that inspect the node.
func openNode(ctx context.Context, o broker.Options) (_ *testNode, err error) {
	b := new(testNode)
	o.Testing.Opened = &b.Opened
	o.Testing.Inspect = func(n *node.Node, metrics prometheus.Gatherer) { b.node, b.metrics = n, metrics }
	if b.Broker, err = broker.Open(ctx, o); err != nil {
		return nil, err
	}
	return b, nil
}

// Mail returns this node's replica of a mail group, or nil if it has none.
func (b *testNode) Mail(group uint16) *node.Mail {
	for _, g := range b.node.Mail() {
		if g.ID() == group {
			return g
		}
	}
	return nil
}

// Control returns the control group.
func (b *testNode) Control() *node.Control { return b.node.Control() }

// Leader returns the leader of a group as this node knows it, or "".
func (b *testNode) Leader(group uint16) string {
	if group == 0 {
		return b.Control().Leader()
	}
	return b.node.MailGroups()[group-1].Leader()
}

// GiveAway gives the leaderships of this node to other nodes.
func (b *testNode) GiveAway() { b.node.HandOver(context.Background()) }

// OpenRestored does what an operator's request would.
func (b *testNode) OpenRestored(ctx context.Context) error { return b.node.Backups().Open(ctx, "test") }

// HasVotes reports whether this node has a vote in all groups.
func (b *testNode) HasVotes() bool {
	return b.node.Control().HasVote() &&
		!slices.ContainsFunc(b.node.Mail(), func(g *node.Mail) bool { return !g.HasVote() })
}

// HasKey reports whether a mail group keeps a secret for a mailbox id.
func (b *testNode) HasKey(group uint16, id [16]byte) bool {
	_, err := b.Mail(group).Rows().MailboxKey(id, node.FirstGeneration)
	return err == nil
}

// Metric returns the sum of a metric of this node. If label is not "", only values with a label of that value count.
func (b *testNode) Metric(name, label string) (sum float64) {
	families, err := b.metrics.Gather()
	if err != nil {
		panic(err)
	}
	for _, f := range families {
		for _, m := range f.Metric {
			for _, l := range m.Label {
				if f.GetName() == name && (label == "" && l.GetName() == "node" || l.GetValue() == label) {
					sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
				}
			}
		}
	}
	return sum
}

// Missing returns how many entries may have bodies that this node lacks since a seed.
func (b *testNode) Missing() (entries uint64) {
	for _, g := range b.node.Mail() {
		m, err := b.Stores.Missing(g.ID())
		if err != nil {
			return 1
		}
		entries += m.To - m.From
	}
	return entries
}

// AddOddRow gives the first mail group of this node a mailbox that no other node has.
func (b *testNode) AddOddRow(fatal func(...any)) {
	batch := b.Stores.NewBatch(1)
	batch.AddMailbox(&storage.Mailbox{Number: 1 << 40, Name: "odd"})
	at, _, millis, err := b.Stores.Applied(1)
	if err == nil {
		err = errors.Join(batch.Commit(&storage.Marks{Applied: at, TimeMillis: millis}, nil), batch.Close())
	}
	if err != nil {
		fatal(err)
	}
}

// eachLive calls f for all live messages of this node.
func (b *testNode) eachLive(f func(g *node.Mail, at *storage.Address) error) error {
	for _, g := range b.node.Mail() {
		rows, closer, err := g.Messages()
		if err != nil {
			return err
		}
		live, _, err := rows.Live(0, 1<<62, 1<<20)
		for i := range live {
			err = errors.Join(err, f(g, &live[i].Address))
		}
		if err := errors.Join(err, closer.Close()); err != nil {
			return err
		}
	}
	return nil
}

// ReadBodies reads the bodies of all live messages, wherever they are.
func (b *testNode) ReadBodies() error {
	return b.eachLive(func(g *node.Mail, at *storage.Address) error {
		_, err := g.Body(*at)
		return err
	})
}

// Mistaken counts the live messages, and those for which the node finds a body even under a digest that no body has.
func (b *testNode) Mistaken() (all, mistaken int, err error) {
	err = b.eachLive(func(g *node.Mail, at *storage.Address) error {
		wrong := *at
		wrong.Digest[0]++
		if _, err := g.Body(wrong); err == nil {
			mistaken++
		}
		all++
		return nil
	})
	return all, mistaken, err
}

// Relocated lists what bodies/ has of the first mail group.
func (b *testNode) Relocated(t interface{ Fatal(...any) }) []storage.Placed {
	all, err := b.Stores.Relocated(1, 0, 1<<62)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// RelocatedShared counts the shared bodies of the first mail group in bodies/.
func (b *testNode) RelocatedShared(t interface{ Fatal(...any) }) (n int) {
	for _, m := range b.Relocated(t) {
		if m.IsShared() {
			n++
		}
	}
	return n
}

// SpoilRelocated puts zeros into bodies/ in the place of the first live body of the first mail group.
func (b *testNode) SpoilRelocated() error {
	live, _, err := b.Stores.Reader(1).Live(0, 1<<62, 1)
	if err != nil {
		return err
	}
	relocation := b.Stores.NewRelocation(1)
	relocation.Put(&live[0], make([]byte, live[0].Length))
	return errors.Join(relocation.Commit(), relocation.Close())
}

// Sweep deletes the relocated bodies whose messages are done with.
func (b *testNode) Sweep(ctx context.Context) (err error) {
	for _, g := range b.node.Mail() {
		if err = errors.Join(err, g.WriteOut()); err == nil {
			_, err = b.Stores.Sweep(ctx, g.ID())
		}
	}
	return err
}

// WrittenBytes returns how many bytes the journal and the stores have written to the disk.
func (b *testNode) WrittenBytes() uint64 {
	written := b.Journal.Stats().FlushedBytes
	for _, m := range b.Stores.Metrics() {
		written += m.FlushedBytes + m.CompactedBytes
	}
	return written
}

// FlushStores flushes the stores.
func (b *testNode) FlushStores(t interface{ Fatal(...any) }) {
	for _, g := range b.node.Mail() {
		if err := g.WriteOut(); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Stores.Flush(context.Background()); err != nil {
		t.Fatal(err)
	}
}
