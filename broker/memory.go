package broker

import (
	"cmp"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/wire"
)

// MemoryBytes is divided into eighths. The functions below assign seven of them; the last one is for the mailboxes
// and the queues of ordering keys that machines have packed. Rows and outcomes on their way, and the keyed ids that a
// node remembers, come on top of MemoryBytes.

// nodeMemory returns the limits of the node's caches and proposals.
func (o *Options) nodeMemory() node.Memory {
	eighth := o.MemoryBytes / 8 // the log gets two eighths: with one or three, a node is slower
	return node.Memory{
		Entries: 2 * eighth, Proposals: eighth / int64(o.Groups+1),
		Mailboxes: cmp.Or(o.Testing.MailboxBytes, eighth/int64(o.Groups)),
		KeyedIDs:  o.keyedBytes(), KeyedShare: share.Percent(o.SharePercent),
	}
}

// rowCacheBytes returns the share of the memory for the block cache of the stores.
func (o *Options) rowCacheBytes() int64 { return o.MemoryBytes / 8 }

// outboxBytes returns the share of the memory for data that waits to be written to clients.
func (o *Options) outboxBytes() int64 { return o.MemoryBytes / 8 }

// maxLargeFrames returns how many connections may read a large frame at the same time.
func (o *Options) maxLargeFrames() int { return int(o.MemoryBytes/8) / wire.FrameBytes }

// maxSubscriptions returns how many subscriptions and waiting pulls a node takes. Each needs about 1 KiB on top of
// MemoryBytes. A quarter of them is never less than one connection may have.
func (o *Options) maxSubscriptions() int { return int(max(o.MemoryBytes/(2<<10), 64<<10)) }

// keyedBytes returns how much memory the node uses to remember idempotency keys.
func (o *Options) keyedBytes() int64 { return cmp.Or(o.Testing.KeyedBytes, o.MemoryBytes) }
