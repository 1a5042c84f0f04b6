package server

import (
	"context"

	"github.com/sealmq/sealmq/broker/internal/census"
	"github.com/sealmq/sealmq/broker/internal/disks"
	"github.com/sealmq/sealmq/broker/internal/names"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/internal/quotas"
	"github.com/sealmq/sealmq/broker/internal/receipts"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// The packages under broker/internal cannot import package node. The types in this file give them what they need of
// the server's groups.

// createServices creates the services of a server that has its groups.
func (s *Server) createServices() {
	var forStorage []quotas.StorageGroup
	var forMailboxes []quotas.MailboxGroup
	var forNames []names.MailGroup
	var forReceipts []receipts.Group
	var forCensus []census.Group
	for _, g := range s.mail {
		forCensus = append(forCensus, censusGroup{g})
		forReceipts = append(forReceipts, receiptGroup{g})
		forNames = append(forNames, namesGroup{g})
		forStorage = append(forStorage, quotaGroup{g})
		forMailboxes = append(forMailboxes, g)
		g.growth = quotas.NewGrowth(quotaGroup{g})
	}
	s.names = names.New(s.node, namesControl{s.control}, forNames, names.Options{
		Self: s.o.Node, Trusted: s.o.Trusted, Log: s.log, Repeated: s.repeated,
	})
	s.receipts = receipts.New(s.control, forReceipts, receipts.Options{
		TTLOf: sealedTTL, Metrics: s.metrics.receipts, Repeated: s.repeated,
	})
	s.storageQuotas = quotas.NewStorage(s.control, forStorage, s.repeated)
	s.mailboxQuotas = quotas.NewMailboxes(forMailboxes, s.o.Mailboxes, s.o.Share)
	s.census = census.New(forCensus, census.Options{
		ClientSeq: s.numbers.toClient, NewOwnerCheck: func() census.OwnerCheck { return s.names.NewCheck() },
		FindKeysTrouble: findKeysTrouble, FlagQuota: s.storageQuotas.FlagReached, Repeated: s.repeated,
	})
}

// namesControl implements [names.Control].
type namesControl struct{ Control }

func (c namesControl) ConfirmedMillis() int64 { return confirmedNow(c) }

func (c namesControl) ProposeStatements(command *machine.StatementPut) error {
	return c.ProposeNow(node.NewCommand(command.Append, node.Nobody{}))
}

// namesGroup implements [names.MailGroup].
type namesGroup struct{ *mailGroup }

func (g namesGroup) FindAbsentSenders(ctx context.Context, senders [][16]byte) ([][16]byte, uint32, error) {
	q := sendersQuestion{senders: senders}
	err := g.AnswerOrAsk(ctx, question.Slow, &q)
	return q.absent, q.oldestImport, err
}

// quotaGroup implements [quotas.StorageGroup] and [quotas.GrowthGroup].
type quotaGroup struct{ *mailGroup }

func (g quotaGroup) ConfirmedMillis() int64 { return confirmedNow(g) }

func (g quotaGroup) Tightness() disks.Tightness { return g.server.node.Tightness(g.ID()) }

func (g quotaGroup) DiscardUploads(command *machine.UploadDiscard, done func()) error {
	return g.Propose(nil, node.NewCommand(command.Append, completion(func(*machine.Outcome, error) { done() })))
}

// receiptGroup implements [receipts.Group].
type receiptGroup struct{ *mailGroup }

func (g receiptGroup) MayStore() error { return g.server.mayStore(g) }

func (g receiptGroup) FetchMailbox(ctx context.Context, id [16]byte, current bool) (*storage.Mailbox, error) {
	q := mailboxQuestion{id: id, current: current}
	err := g.AskPeer(ctx, question.Quick, &q)
	return q.found, err
}

func (g receiptGroup) ProposeAll(commands ...receipts.Command) error {
	all := make([]node.Command, len(commands))
	for i, c := range commands {
		all[i] = node.NewCommand(c.Append, completion(c.Done))
	}
	return g.Propose(nil, all...)
}

// censusGroup implements [census.Group].
type censusGroup struct{ *mailGroup }

func (g censusGroup) FindLastAck(mb *storage.Mailbox, nowMillis int64) wire.LastAck {
	return g.lastAcks.find(mb, nowMillis)
}

func (g censusGroup) FindFailures(mb *storage.Mailbox) census.Failures {
	return g.lastAcks.findFailures(mb.ID)
}

func (g censusGroup) ListReceivers(mb *storage.Mailbox) (all []census.Receiver) {
	add := func(r *receiver) { all = append(all, censusReceiver{r}) }
	for _, r := range g.patterns.matchingReceivers(mb) {
		add(r)
	}
	g.waits.forEachOf(mb.ID, add)
	return all
}

// censusReceiver implements [census.Receiver].
type censusReceiver struct{ *receiver }

func (r censusReceiver) Principal() string { return r.conn.principal }

func (r censusReceiver) HasKey(epoch uint32) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return containsEpoch(r.epochs, epoch)
}

func (r censusReceiver) HasCredit() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.messages > 0 && r.bytes > 0
}

func (g censusGroup) FlagGrowth(c *wire.MailboxCondition, mb *storage.Mailbox) error {
	return g.growth.FlagExceeded(c, mb)
}
