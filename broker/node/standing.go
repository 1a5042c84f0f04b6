package node

import (
	"context"
	"sync/atomic"

	"github.com/sealmq/sealmq/internal/codec"
)

// standing is a node's answer to seedStanding: u8 version 1, u8 flags, u64 done, u64 total.
type standing struct {
	complete    bool // it has all that was committed when it was asked, and its votes if it should have any
	wiped       bool
	noRoom      bool   // the snapshot does not fit on its disk
	done, total uint64 // bytes of what it is copying
}

const standingComplete, standingWiped, standingNoRoom = 1, 2, 4

// copying is the progress of a node's snapshot transfer, and then of fetching the bodies.
type copying struct {
	done, total atomic.Uint64 // total is that of the snapshot
	noRoom      atomic.Bool
}

// answerStanding answers seedStanding.
func (n *Node) answerStanding() []byte {
	ctx, cancel := context.WithTimeout(context.Background(), n.o.RaftTimeout)
	defer cancel()
	flags, done, total := byte(0), uint64(0), uint64(0)
	switch n.Lacks() {
	case LacksState:
		done, total = n.copying.done.Load(), n.copying.total.Load()
	case LacksBodies:
		done, total = n.copying.done.Load(), uint64(n.Disk().Live)
	}
	if _, err := n.answerComplete(); err == nil && !n.Stalled() && n.layouts.catchUp(ctx) {
		flags |= standingComplete
	}
	if n.wiped.Load() {
		flags |= standingWiped
	}
	if n.copying.noRoom.Load() {
		flags |= standingNoRoom
	}
	return codec.AppendU64(codec.AppendU64([]byte{seedVersion, flags}, min(done, total)), total)
}

// askStanding asks a node for its standing. It returns the zero value if there is no answer.
func (n *Node) askStanding(ctx context.Context, node string) standing {
	answer, err := n.askNode(ctx, node, &seedQuestion{what: seedStanding})
	r := codec.NewReader(answer)
	version, flags, done, total := r.U8(), r.U8(), r.U64(), r.U64()
	if err != nil || version != seedVersion || r.Err() != nil {
		return standing{}
	}
	return standing{flags&standingComplete != 0, flags&standingWiped != 0, flags&standingNoRoom != 0, done, total}
}
