package raftlog

import (
	"context"
	"errors"
	"fmt"

	"github.com/sealmq/sealmq/internal/codec"
)

// bodyRequest asks a node for part of the data of the entry with that index and term.
type bodyRequest struct {
	index, term uint64
	off, size   uint32
}

// MaxBodyBytes is the maximum number of bytes of an entry that one request to another node may ask for.
const MaxBodyBytes = MaxEntryBytes

func appendBodyRequest(dst []byte, a bodyRequest) []byte {
	dst = codec.AppendU64(dst, a.index)
	dst = codec.AppendU64(dst, a.term)
	dst = codec.AppendU32(dst, a.off)
	return codec.AppendU32(dst, a.size)
}

func parseBodyRequest(b []byte) (bodyRequest, error) {
	r := codec.NewReader(b)
	a := bodyRequest{index: r.U64(), term: r.U64(), off: r.U32(), size: r.U32()}
	if a.size == 0 || a.size > MaxBodyBytes {
		r.Fail(fmt.Errorf("%w: a body of %d bytes", errFrame, a.size))
	}
	return a, finishDecoding(&r, "body request")
}

// bodyReply is the part of the data that bodyRequest asks for.
type bodyReply []byte

// serveBody answers another node's request for a range of an entry's data by calling Options.Body. It returns
// errRefused if that function is not set or returns the wrong length.
func (h *Host) serveBody(group uint16, a bodyRequest) (bodyReply, error) {
	if h.o.Body == nil {
		return nil, errRefused
	}
	b, err := h.o.Body(group, a.index, a.term, int(a.off), int(a.size))
	if err == nil && len(b) != int(a.size) {
		err = errRefused
	}
	return b, err
}

// Fetch retrieves part of an entry's data that is missing or damaged on this node. It asks the other members one at a
// time and returns the first reply that good accepts, or [ErrNotFound] if there is none. That error is also
// [ErrDenied] if all members have responded.
func (g *Group) Fetch(ctx context.Context, index, term uint64, off, size int, good func([]byte) bool) ([]byte, error) {
	if off < 0 || size <= 0 || size > MaxBodyBytes {
		return nil, ErrNotFound
	}
	why, denied := []error{ErrNotFound}, true
	for _, s := range g.raft.GetConfiguration().Configuration().Servers {
		if nodeOf(s.ID) == g.host.o.Node {
			continue
		} else if !g.host.Reachable(nodeOf(s.ID)) {
			denied = false
			continue
		}
		b, err := runWithContext(ctx, func() ([]byte, error) {
			return g.transport.callNode(nodeOf(s.ID), s.Address, channelBulk, request{
				typ: frameBody, timeout: g.host.o.Timeout,
				payload: appendBodyRequest(nil, bodyRequest{index, term, uint32(off), uint32(size)}),
			})
		})
		if err == nil && len(b) == size && good(b) {
			return b, nil
		}
		denied = denied && (err == nil || errors.Is(err, errRefused))
		if err == nil {
			err = errors.New("the returned data does not match")
		}
		why = append(why, fmt.Errorf("node %s: %w", s.ID, err))
	}
	if denied {
		why = append(why, ErrDenied)
	}
	return nil, errors.Join(why...)
}
