package node

import "github.com/sealmq/sealmq/storage"

// OnDisk estimates the disk space that live bytes of messages occupy on a node, including their portion of the space
// that deleted messages still occupy. Messages share files, so an exact figure does not exist. The ratio is capped at
// its maximum for a large backlog, because an idle journal has a base size that belongs to no message.
func (n *Node) OnDisk(live uint64) uint64 {
	all := n.bodies.LiveBytes()
	if all == 0 {
		return live
	}
	files := uint64(n.journal.Stats().Bytes) + n.storeBytes(storage.Bodies)
	return uint64(float64(live) * min(max(float64(files)/float64(all), 1), maxDiskPerLiveByte))
}

// maxDiskPerLiveByte is how many bytes journal and bodies take at most for a live one, beside the journal's own limit.
const maxDiskPerLiveByte = 2.3
