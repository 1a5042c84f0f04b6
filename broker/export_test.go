package broker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// Testing returns the options of a node that only tests change. They have room for the journal and the stores that the
// node opens.
func Testing(o *Options) *node.Testing {
	if o.testing.Opened == nil {
		o.testing.Opened = new(node.Opened)
	}
	return &o.testing
}

// WrapMail makes the server use what wrap returns in place of each mail group of the node.
func WrapMail(o *Options, wrap func(server.Mail) server.Mail) { o.wrap = wrap }

// KeyedBytes sets how much memory a node has for keyed ids.
func KeyedBytes(o *Options, bytes int64) { o.keyedIDs = bytes }

// CertificatesLook sets how often a node looks after its certificates.
func CertificatesLook(o *Options, every time.Duration) { o.certificatesLook = every }

// FileLimit makes a node take what limit returns for its limit of open files.
func FileLimit(o *Options, limit func() int) { o.fileLimit = limit }

func (b *Broker) journal() *journal.Journal { return b.o.testing.Opened.Journal }
func (b *Broker) stores() *storage.Stores   { return b.o.testing.Opened.Stores }

// Mail returns a mail group of this node.
func (b *Broker) Mail(group uint16) *node.Mail { return b.node.Mail()[group-1] }

// Control returns the control group.
func (b *Broker) Control() *node.Control { return b.node.Control() }

// GiveAway gives the leaderships of this node to other nodes.
func (b *Broker) GiveAway() { b.node.HandOver(context.Background()) }

// OpenRestored does what an operator's request would.
func (b *Broker) OpenRestored(ctx context.Context) error { return b.node.Backups().Open(ctx, "test") }

// HasVotes reports whether this node has a vote in all groups.
func (b *Broker) HasVotes() bool {
	return b.node.Control().HasVote() &&
		!slices.ContainsFunc(b.node.Mail(), func(g *node.Mail) bool { return !g.HasVote() })
}

// HasKey reports whether a mail group keeps a secret for a mailbox id.
func (b *Broker) HasKey(group uint16, id [16]byte) bool {
	_, err := b.Mail(group).Rows().MailboxKey(id, node.FirstGeneration)
	return err == nil
}

// Metric returns the sum of a metric of this node. If label is not "", only values with a label of that value count.
func (b *Broker) Metric(name, label string) (sum float64) {
	families, err := b.metrics.registry.Gather()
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
func (b *Broker) Missing() (entries uint64) {
	for _, g := range b.node.Mail() {
		m, err := b.stores().Missing(g.ID())
		if err != nil {
			return 1
		}
		entries += m.To - m.From
	}
	return entries
}

// AddOddRow gives the first mail group of this node a mailbox that no other node has.
func (b *Broker) AddOddRow(fatal func(...any)) {
	batch := b.stores().NewBatch(1)
	batch.AddMailbox(&storage.Mailbox{Number: 1 << 40, Name: "odd"})
	at, _, millis, err := b.stores().Applied(1)
	if err == nil {
		err = errors.Join(batch.Commit(&storage.Marks{Applied: at, TimeMillis: millis}, nil), batch.Close())
	}
	if err != nil {
		fatal(err)
	}
}

// eachLive calls f for all live messages of this node.
func (b *Broker) eachLive(f func(g *node.Mail, at *storage.Address) error) error {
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
func (b *Broker) ReadBodies() error {
	return b.eachLive(func(g *node.Mail, at *storage.Address) error {
		_, err := g.Body(*at)
		return err
	})
}

// Mistaken counts the live messages, and those for which the node finds a body even under a digest that no body has.
func (b *Broker) Mistaken() (all, mistaken int, err error) {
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
func (b *Broker) Relocated(t interface{ Fatal(...any) }) []storage.Placed {
	all, err := b.stores().Relocated(1, 0, 1<<62)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// RelocatedShared counts the shared bodies of the first mail group in bodies/.
func (b *Broker) RelocatedShared(t interface{ Fatal(...any) }) (n int) {
	for _, m := range b.Relocated(t) {
		if m.IsShared() {
			n++
		}
	}
	return n
}

// SpoilRelocated puts zeros into bodies/ in the place of the first live body of the first mail group.
func (b *Broker) SpoilRelocated() error {
	live, _, err := b.stores().Reader(1).Live(0, 1<<62, 1)
	if err != nil {
		return err
	}
	relocation := b.stores().NewRelocation(1)
	relocation.Put(&live[0], make([]byte, live[0].Length))
	return errors.Join(relocation.Commit(), relocation.Close())
}

// Sweep deletes the relocated bodies whose messages are done with.
func (b *Broker) Sweep(ctx context.Context) (err error) {
	for _, g := range b.node.Mail() {
		if err = errors.Join(err, g.WriteOut()); err == nil {
			_, err = b.stores().Sweep(ctx, g.ID())
		}
	}
	return err
}

// WrittenBytes returns how many bytes the journal and the stores have written to the disk.
func (b *Broker) WrittenBytes() uint64 {
	written := b.journal().Stats().FlushedBytes
	for _, m := range b.stores().Metrics() {
		written += m.FlushedBytes + m.CompactedBytes
	}
	return written
}

// FlushStores flushes the stores.
func (b *Broker) FlushStores(t interface{ Fatal(...any) }) {
	for _, g := range b.node.Mail() {
		if err := g.WriteOut(); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.stores().Flush(context.Background()); err != nil {
		t.Fatal(err)
	}
}
