package node

import "github.com/sealmq/sealmq/storage"

// OnDisk returns about how much live bytes of messages take on the disk of a node, with their part of what has ended
// and is not deleted yet. Messages share files, so nobody can say exactly. An idle journal keeps some size of its own,
// which belongs to no message: so a byte never counts for more than it can cost once there are many.
func (n *Node) OnDisk(live uint64) uint64 {
	all := uint64(0)
	for _, g := range n.mail {
		all += g.liveBytes()
	}
	if all == 0 {
		return live
	}
	files := uint64(n.journal.Stats().Bytes)
	for _, s := range n.stores.Metrics() {
		if s.Kind == storage.Bodies {
			files += uint64(s.DiskBytes)
		}
	}
	return uint64(float64(live) * min(max(float64(files)/float64(all), 1), diskMost))
}

// diskMost is how many bytes journal and bodies take at most for a live one, beside the journal's own limit.
const diskMost = 2.3
