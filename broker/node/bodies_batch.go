package node

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// Under a moderate load each message has its own log entry, and a request for one body costs far more than its bytes.
// A move therefore asks for the parts of many entries at once, with seedParts.
//
//	question  for each part: u64 index, u64 term, u32 offset, u32 size
//	answer    u8 version 1; the parts in that order. It can end after any part.

// The limits of one batch. They keep the burst of work on both nodes short.
const batchBytes, batchParts = 256 << 10, 128

const partQuestionBytes = 24

// batches divides gaps into runs of at most n gaps and batchBytes. A larger gap is a run of its own.
func batches(gaps []gap, n int) (all [][]gap) {
	for len(gaps) > 0 {
		taken := 0
		for bytes := 0; taken < min(n, len(gaps)); taken++ {
			_, size := extent(gaps[taken].absent)
			if bytes += size; bytes > batchBytes && taken > 0 {
				break
			}
		}
		all, gaps = append(all, gaps[:taken]), gaps[taken:]
	}
	return all
}

// fetchBatch gives each gap its part. It asks all holders for the parts that the batch has not brought.
func (g *Mail) fetchBatch(ctx context.Context, batch []gap) {
	var parts []byte
	if len(batch) > 1 {
		parts = g.askParts(ctx, batch)
	}
	for _, gap := range batch {
		if first, size := extent(gap.absent); size <= len(parts) && !g.losesBody(first.Index) {
			gap.part <- parts[:size]
			parts = parts[size:]
		} else if parts = nil; ctx.Err() == nil {
			gap.part <- g.fetchStretch(gap.absent)
		} else {
			gap.part <- nil
		}
	}
}

// askParts returns the unchecked parts that one voter gives. The leader has the most to do, so it is asked last.
func (g *Mail) askParts(ctx context.Context, batch []gap) []byte {
	q := &seedQuestion{what: seedParts, group: g.id}
	for _, gap := range batch {
		first, size := extent(gap.absent)
		q.payload = codec.AppendU64(codec.AppendU64(q.payload, first.Index), first.Term)
		q.payload = codec.AppendU32(codec.AppendU32(q.payload, first.Offset), uint32(size))
	}
	voters, _ := g.replicas()
	if i := slices.Index(voters, g.Leader()); i >= 0 {
		voters[i], voters[len(voters)-1] = voters[len(voters)-1], voters[i]
	}
	for _, node := range voters {
		if node == g.node.o.Node || !g.node.host.Reachable(node) {
			continue
		}
		if answer, err := g.node.askNode(ctx, node, q); err == nil && len(answer) > 1 && answer[0] == seedVersion {
			return answer[1:]
		}
	}
	return nil
}

// answerParts answers seedParts. It stops at the first part that read lacks, or after the time limit, so that a slow
// disk does not make the whole answer late.
func answerParts(q *seedQuestion, limit time.Duration,
	read func(group uint16, index, term uint64, off, size int) ([]byte, error)) ([]byte, error) {
	if len(q.payload)%partQuestionBytes != 0 || len(q.payload) > batchParts*partQuestionBytes {
		return nil, errSeedMessage
	}
	parts, room := [][]byte{{seedVersion}}, uint32(batchBytes)
	for r, began := codec.NewReader(q.payload), time.Now(); r.Len() > 0 && time.Since(began) < limit; {
		index, term, off, size := r.U64(), r.U64(), r.U32(), r.U32()
		if size == 0 || size > room {
			return nil, errSeedMessage
		}
		part, err := read(q.group, index, term, int(off), int(size))
		if err != nil || len(part) != int(size) {
			break
		}
		parts, room = append(parts, part), room-size
	}
	return slices.Concat(parts...), nil
}
