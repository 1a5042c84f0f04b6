package wire

// statusSlowDisk is an option of a NodeStatus without a value.
const statusSlowDisk = 4

// SetSlowDisk says that the node's disk is far slower than those of the other nodes.
func (n *NodeStatus) SetSlowDisk() { n.Options = n.Options.Set(statusSlowDisk, []byte{}) }

// SlowDisk reports whether the node's disk is far slower than those of the other nodes.
func (n *NodeStatus) SlowDisk() bool {
	_, slow := n.Options.Get(statusSlowDisk)
	return slow
}
