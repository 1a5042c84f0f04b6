package node

import (
	"crypto/sha256"
	"math/rand/v2"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// A cluster's first incarnation is 1. Each restore makes another: the unix time in seconds times 10^9, plus a random
// number below that. So incarnations rise, and two restores of one backup differ.

// NewIncarnation returns the incarnation of a cluster that is restored now.
func NewIncarnation(now time.Time) uint64 { return uint64(now.Unix())*1e9 + rand.Uint64N(1e9) }

// RestoredAt returns when an incarnation was made, the zero time for the first.
func RestoredAt(incarnation uint64) time.Time {
	if incarnation < 1e9 {
		return time.Time{}
	}
	return time.Unix(int64(incarnation/1e9), 0)
}

// peerCluster returns the id under which nodes speak to each other. It differs between incarnations, or nodes from
// before a restore could outvote the restored ones.
func (n *nodeRecord) peerCluster() [16]byte {
	if n.incarnation == 1 {
		return n.cluster
	}
	sum := sha256.Sum256(codec.PAE("sealmq/incarnation/v1", n.cluster[:], codec.AppendU64(nil, n.incarnation)))
	return [16]byte(sum[:16])
}
