package restore

import (
	"context"
	"net"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
)

// controlGroup is the number of the group that holds grants. The mail groups are 1 to N.
const controlGroup = 0

// Options describes the stopped node on which an operation runs.
type Options struct {
	datadir.Config
	// MailboxCacheBytes limits the cache of mailboxes of each group during a restore.
	MailboxCacheBytes int64
	// Dial connects to another node and verifies its identity. Only [RecoverGroups] needs it.
	Dial func(ctx context.Context, node, address string) (net.Conn, error)
}

// offlineCommand returns the audit command for an operation on a stopped node. It has no principal, because no
// certificate shows who ran the operation.
func offlineCommand(o *Options, kind, detail string) *machine.Audit {
	return &machine.Audit{Act: audit.Act{Kind: kind, Subject: "node/" + o.Node, Detail: detail}}
}
