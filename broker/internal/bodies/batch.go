package bodies

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
)

// Under a moderate load each message has its own log entry, and a request for one body costs far more than its bytes.
// A move therefore asks for the parts of many entries at once.

// splitIntoBatches divides gaps into runs of at most n gaps and peerrpc.MaxPartsBytes. A larger gap is a run of its
// own.
func splitIntoBatches(gaps []gap, n int) (all [][]gap) {
	for len(gaps) > 0 {
		taken := 0
		for bytes := 0; taken < min(n, len(gaps)); taken++ {
			_, size := stretchExtent(gaps[taken].absent)
			bytes += size
			if bytes > peerrpc.MaxPartsBytes && taken > 0 {
				break
			}
		}
		all = append(all, gaps[:taken])
		gaps = gaps[taken:]
	}
	return all
}

// fetchBatch fetches the bytes of each gap from other nodes and sends them to the gap's channel, or nil if that fails.
// It first asks one voter for the whole batch, and then all holders for each gap that remains.
func (g *Group) fetchBatch(ctx context.Context, batch []gap) {
	var parts []byte
	if len(batch) > 1 {
		parts = g.requestParts(ctx, batch)
	}
	for _, gap := range batch {
		if first, size := stretchExtent(gap.absent); size <= len(parts) && !g.losesBody(first.Index) {
			gap.part <- parts[:size]
			parts = parts[size:]
			continue
		}
		parts = nil
		if ctx.Err() == nil {
			gap.part <- g.fetchStretch(gap.absent)
		} else {
			gap.part <- nil
		}
	}
}

// requestParts asks one voter after the other for the bytes of all gaps in a batch, and returns the first reply
// unchecked, or nil. The leader has the most to do, so it is asked last.
func (g *Group) requestParts(ctx context.Context, batch []gap) []byte {
	call := &peerrpc.EntryParts{Group: g.id}
	for _, gap := range batch {
		first, size := stretchExtent(gap.absent)
		part := peerrpc.EntryPart{Index: first.Index, Term: first.Term, Offset: first.Offset, Size: uint32(size)}
		call.Parts = append(call.Parts, part)
	}
	voters := g.replica.Voters()
	if i := slices.Index(voters, g.replica.Leader()); i >= 0 {
		voters[i], voters[len(voters)-1] = voters[len(voters)-1], voters[i]
	}
	for _, node := range voters {
		if node == g.o.Self || !g.o.Peers.Reachable(node) {
			continue
		}
		if g.o.Peers.Call(ctx, node, call) == nil && len(call.Reply) > 0 {
			return call.Reply
		}
	}
	return nil
}

// HandleEntryParts answers another node's request for the bodies in several log entries.
func (s *Service) HandleEntryParts(_ string, call *peerrpc.EntryParts) error {
	return answerParts(call, s.o.RaftTimeout/2, s.ReadEntryPart)
}

// answerParts reads the parts of log entries that another node asks for, and puts them into the reply. It stops at the
// first part that read lacks, or after the time limit, so that a slow disk does not make the whole reply late.
func answerParts(call *peerrpc.EntryParts, limit time.Duration,
	read func(group uint16, index, term uint64, off, size int) ([]byte, error)) error {
	var parts [][]byte
	room := uint32(peerrpc.MaxPartsBytes)
	began := time.Now()
	for _, p := range call.Parts {
		if time.Since(began) >= limit {
			break
		}
		if p.Size == 0 || p.Size > room {
			return peerrpc.ErrMalformed
		}
		part, err := read(call.Group, p.Index, p.Term, int(p.Offset), int(p.Size))
		if err != nil || len(part) != int(p.Size) {
			break
		}
		parts = append(parts, part)
		room -= p.Size
	}
	call.Reply = slices.Concat(parts...)
	return nil
}
