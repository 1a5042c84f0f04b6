package machine

import (
	"slices"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Restored closes a group that was restored from a backup. While a mail group is closed, its deduplication windows do
// not advance, because a sender whose reply was lost with the old cluster cannot retry during that time. The first send
// opens a mail group, and [Open] opens the control group.
type Restored struct{}

// Append appends the command to an entry.
func (c *Restored) Append(dst []byte) []byte { return frame(begin(dst, KindRestored), len(dst)) }

func (c *Restored) decode(*codec.Reader, *names) {}

func (b *base) closeGroup(*Restored, rules) { b.setClosed(true) }

// Open opens a restored cluster to clients.
type Open struct{ Principal string }

// Append appends the command to an entry.
func (c *Open) Append(dst []byte) []byte {
	return frame(appendPrincipal(begin(dst, KindOpen), c.Principal), len(dst))
}

func (c *Open) decode(r *codec.Reader, n *names) { c.Principal = n.read(r) }

func (c *Control) openCluster(cmd *Open, _ *Outcome) {
	if c.restored.Closed {
		c.audit.recordAct(audit.Act{Principal: cmd.Principal, Kind: audit.BackupOpen})
		c.setClosed(false)
	}
}

func (t *transaction) setClosed(closed bool) {
	if t.restored.Closed != closed {
		t.restored.Closed = closed
		t.batch.PutRestored(&t.restored)
	}
}

// Discard deletes messages in any state. A restore uses it for messages whose bodies are missing from the backup. It
// creates no receipts, because such a message was most likely acknowledged while the backup was made.
// Retained messages are deleted too, but get CodeNotFound like all acknowledged messages.
type Discard struct {
	Mailbox [16]byte
	Ranges  []SeqRange
}

// Append appends the command to an entry.
func (c *Discard) Append(dst []byte) []byte {
	return frame(appendRanges(append(begin(dst, KindDiscard), c.Mailbox[:]...), c.Ranges), len(dst))
}

func (c *Discard) decode(r *codec.Reader, _ *names) {
	c.Mailbox = r.Array16()
	c.Ranges = readRanges(r, c.Ranges)
}

func (m *Mail) discardMessages(c *Discard, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	for _, r := range c.Ranges {
		mb.discardRetained(rows, seqSpan{r.First, r.First + uint64(r.Count) - 1})
	}
	broken := map[uint64]bool{} // the first pieces of large bodies that lose one
	mb.changeRanges(rows, o, c.Ranges, CodeNotFound, func(p *page, span storage.Span) Code {
		if span.State == storage.SpanDone {
			return CodeNotFound
		}
		if span.State == storage.SpanPiece && rows.level >= LevelUploads {
			broken[p.parked.link.First] = true
		}
		if p.parked != nil {
			mb.withdrawRequest(rows, p.parked)
		}
		mb.moveSpan(rows, p, span, storage.Span{State: storage.SpanDone, Ref: storage.NoRef})
		return CodeOK
	})
	if len(broken) == 0 {
		return
	}
	for _, u := range slices.Clone(mb.listUploads(rows)) { // otherwise its sender could finish one that has a hole
		if !broken[u.first] {
			continue
		}
		if newest := mb.parked.get(rows, u.seq); newest != nil {
			mb.removePiece(rows, newest)
		}
	}
}
