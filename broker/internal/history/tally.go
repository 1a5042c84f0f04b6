package history

import (
	"sync"

	"github.com/sealmq/sealmq/broker/machine"
)

// maxTallied limits the mailboxes of a group whose traffic is counted in one minute. Busy mailboxes are among the first
// to have any. The limit exceeds the mailboxes in one write of the state machine, which come in a fixed order.
const maxTallied = 20_000

// tally counts the traffic of a group.
type tally struct {
	mu        sync.Mutex
	total     machine.Traffic
	mailboxes map[uint64]machine.Traffic // by number; a count is either exact or absent
}

// add adds traffic to the group's total, and to the mailbox's count unless too many mailboxes are counted already.
func (t *tally) add(mailbox uint64, traffic machine.Traffic) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total.Add(traffic)
	if t.mailboxes == nil {
		t.mailboxes = map[uint64]machine.Traffic{}
	}
	if sum, known := t.mailboxes[mailbox]; known || len(t.mailboxes) < maxTallied {
		sum.Add(traffic)
		t.mailboxes[mailbox] = sum
	}
}

// takeTotal returns the group's traffic since the last call.
func (t *tally) takeTotal() machine.Traffic {
	t.mu.Lock()
	defer t.mu.Unlock()
	total := t.total
	t.total = machine.Traffic{}
	return total
}

// takeMailboxes returns the traffic of the mailboxes since the last call. It reserves room for some in the next count.
func (t *tally) takeMailboxes(reserved []uint64) map[uint64]machine.Traffic {
	t.mu.Lock()
	defer t.mu.Unlock()
	taken := t.mailboxes
	t.mailboxes = map[uint64]machine.Traffic{}
	for _, number := range reserved {
		t.mailboxes[number] = machine.Traffic{}
	}
	return taken
}
