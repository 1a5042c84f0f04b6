package server

import (
	"github.com/sealmq/sealmq/broker/internal/quotas"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
)

// The packages under broker/internal cannot import package node. The types in this file give them what they need of
// the server's groups.

// createServices creates the services of a server that has its groups.
func (s *Server) createServices() {
	var forStorage []quotas.StorageGroup
	var forMailboxes []quotas.MailboxGroup
	for _, g := range s.mail {
		forStorage = append(forStorage, quotaGroup{g})
		forMailboxes = append(forMailboxes, g)
	}
	s.storageQuotas = quotas.NewStorage(s.control, forStorage, s.repeated)
	s.mailboxQuotas = quotas.NewMailboxes(forMailboxes, s.o.Mailboxes, s.o.Share)
}

// quotaGroup implements [quotas.StorageGroup].
type quotaGroup struct{ *mailGroup }

func (g quotaGroup) ConfirmedMillis() int64 { return confirmedNow(g) }

func (g quotaGroup) DiscardUploads(command *machine.UploadDiscard, done func()) error {
	return g.Propose(nil, node.NewCommand(command.Append, completion(func(*machine.Outcome, error) { done() })))
}
