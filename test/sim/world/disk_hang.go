package world

import "time"

// HangDisk keeps every fsync of the journal from returning, until restore is called.
func (n *Node) HangDisk() (restore func()) {
	set := func(hangs bool) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.faults.hangs = hangs
		n.changed.Broadcast()
	}
	set(true)
	// The node commits nothing meanwhile, and other nodes take over within seconds.
	end := n.world.noteSlowCommits(time.Second)
	return func() {
		set(false)
		end()
	}
}

// awaitDisk returns when the disk does not hang, or the process has ended.
func (n *Node) awaitDisk(p *process) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.faults.hangs {
		wait(p.alive, &n.changed, func() bool { return !n.faults.hangs })
	}
}
