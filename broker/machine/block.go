package machine

import (
	"maps"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Block revokes all certificates of a principal that were issued before BeforeMillis, regardless of what the principal
// owns or was granted. Newer certificates keep working, so the rightful holder of a stolen certificate is not locked
// out along with the thief. If the principal is already blocked, the later of the two times applies.
type Block struct {
	Principal    string // who blocks
	Subject      string // who is blocked
	BeforeMillis int64
}

// Append appends the command to an entry.
func (c *Block) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindBlock)
	dst = appendPrincipal(dst, c.Principal)
	dst = appendPrincipal(dst, c.Subject)
	dst = codec.AppendU64(dst, uint64(c.BeforeMillis))
	return frame(dst, start)
}

func (c *Block) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Subject = string(r.Bytes8())
	c.BeforeMillis = int64(r.U64())
	if c.Subject == "" || c.BeforeMillis <= 0 {
		r.Fail(errRange)
	}
}

// Unblock removes the block of a principal, so that all of its certificates work again.
type Unblock struct {
	Principal string // who unblocks
	Subject   string // who was blocked
}

// Append appends the command to an entry.
func (c *Unblock) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindUnblock)
	dst = appendPrincipal(dst, c.Principal)
	dst = appendPrincipal(dst, c.Subject)
	return frame(dst, start)
}

func (c *Unblock) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Subject = string(r.Bytes8())
}

func (c *Control) blockPrincipal(cmd *Block, o *Outcome) {
	row, blocked := c.blocks[cmd.Subject]
	switch {
	case blocked && row.BeforeMillis >= cmd.BeforeMillis:
		return
	case !blocked && len(c.blocks) >= MaxBlocks:
		o.Code = CodeFull
		return
	}
	if act := (audit.Act{Principal: cmd.Principal, Kind: audit.Block, Subject: cmd.Subject}); !blocked {
		c.audit.recordAct(act)
	} else if !c.audit.admitAct(act, o) {
		return
	}
	row = storage.Block{
		Subject: cmd.Subject, BeforeMillis: cmd.BeforeMillis, Blocker: cmd.Principal, CreatedMillis: c.now,
	}
	c.blocks = maps.Clone(c.blocks)
	c.blocks[cmd.Subject] = row
	c.changed = true
	c.batch.PutBlock(&row)
	c.appendToLedger(storage.LedgerEntry{
		Kind: storage.LedgerBlock, Principal: cmd.Principal, Subject: cmd.Subject, BeforeMillis: cmd.BeforeMillis,
	})
}

func (c *Control) unblockPrincipal(cmd *Unblock, o *Outcome) {
	if _, blocked := c.blocks[cmd.Subject]; !blocked {
		o.Code = CodeNotFound
		return
	}
	c.blocks = maps.Clone(c.blocks)
	if !c.audit.admitAct(audit.Act{Principal: cmd.Principal, Kind: audit.Unblock, Subject: cmd.Subject}, o) {
		return
	}
	delete(c.blocks, cmd.Subject)
	c.changed = true
	c.batch.DeleteBlock(cmd.Subject)
}
