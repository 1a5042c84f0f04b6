package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/storage"
)

// Replicas that apply the same commands must have the same rows. If a fault in the program or in the hardware made them
// differ, clients would find other messages after a change of leaders. So, every hour, the leader of a group has all
// replicas work out a digest of their rows as they are after one and the same entry. The nodes compare their digests,
// and one that differs from a majority copies a snapshot.

const (
	// checksumEvery is how often the replicas of a group are compared. firstChecksum is how soon after its start a node
	// asks for that if it has not seen a comparison yet.
	checksumEvery = time.Hour
	firstChecksum = time.Minute
	// checksumTimeout is how long a node waits for the digests of nodes that are away or behind.
	checksumTimeout = 10 * time.Minute
	// checksumPart bounds the time for reading rows: at most 1/checksumPart of it.
	checksumPart = 5
	// checksumsKept is how many digests of a group may wait, and are remembered. Backups ask for some, too.
	checksumsKept = 4
)

// checksums works out this node's digests and compares them with those of the other nodes.
type checksums struct {
	node  *Node
	queue chan rowsAt

	mu          sync.Mutex
	latest      map[uint16][]checksum // at most checksumsKept
	requestedAt map[uint16]time.Time  // when a digest was last asked for
}

// rowsAt are the rows of a group as they were after an entry.
type rowsAt struct {
	group uint16
	index uint64
	rows  storage.Reader
	done  io.Closer
}

type checksum struct {
	index  uint64
	digest [32]byte
}

// init connects the checksums to their node, and allocates the queue.
func (c *checksums) init(n *Node) {
	c.node, c.queue = n, make(chan rowsAt, checksumsKept*(n.o.Groups+1))
	c.latest, c.requestedAt = map[uint16][]checksum{}, map[uint16]time.Time{}
}

// enqueueRows queues a snapshot of a group's rows for hashing, or releases it if the queue is full. It is called while
// the entry that asks for the digest is applied, and must not block.
func (c *checksums) enqueueRows(group uint16, index uint64, rows storage.Reader, done io.Closer) {
	c.mu.Lock()
	c.requestedAt[group] = time.Now()
	c.mu.Unlock()
	select {
	case c.queue <- rowsAt{group, index, rows, done}:
	default: // this node is catching up, and has several such entries to apply
		done.Close()
	}
}

// proposeIfDue proposes a checksum command in each group that this node leads and whose last comparison is old enough.
func (c *checksums) proposeIfDue() {
	for g := range c.node.heldGroups() {
		if g.MustLead() != nil {
			continue
		}
		now, every := time.Now(), cmp.Or(c.node.o.Testing.ChecksumEvery, checksumEvery)
		c.mu.Lock()
		last, ok := c.requestedAt[g.id]
		if !ok {
			last = c.node.opened.Add(min(firstChecksum, every) - every)
		}
		due := now.Sub(last) >= every
		if due {
			c.requestedAt[g.id] = now
		}
		c.mu.Unlock()
		if due {
			g.ProposeNow(Command{(&machine.Checksum{}).Append, Nobody{}})
		}
	}
}

// run hashes the queued snapshots one at a time, and starts a comparison with the other nodes for each. It runs until
// ctx ends.
func (c *checksums) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case at := <-c.queue:
			pace := background.NewPace(checksumPart)
			digest, err := at.rows.DigestSlowly(func() error {
				pace.Rest(ctx)
				return ctx.Err()
			})
			g, unpin := c.node.pinMail(at.group)
			if err == nil && g != nil {
				err = g.countDead(at.rows)
			}
			unpin()
			err = errors.Join(err, at.done.Close())
			if err != nil {
				if ctx.Err() == nil {
					c.node.fatal(fmt.Errorf("reading the rows of group %d: %w", at.group, err))
				}
				return
			}
			own := checksum{at.index, digest}
			c.mu.Lock()
			all := append(c.latest[at.group], own)
			c.latest[at.group] = all[max(len(all)-checksumsKept, 0):]
			c.mu.Unlock()
			c.node.tasks.Go(func(ctx context.Context) { c.compareWithVoters(ctx, at.group, own) })
		}
	}
}

// close releases the rows that were not looked at. Call it after the last entry was applied, and before the stores
// close.
func (c *checksums) close() {
	for {
		select {
		case at := <-c.queue:
			at.done.Close()
		default:
			return
		}
	}
}

// handleDigest returns this node's digest to another node that asks for it.
func (c *checksums) handleDigest(_ string, call *peerrpc.Digest) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, own := range c.latest[call.Group] {
		if own.index == call.Index {
			call.Reply = own.digest
			return nil
		}
	}
	return peerrpc.ErrRefused
}

// listHolders returns the nodes that have a group, by the configuration that this node has applied.
func (c *checksums) listHolders(group uint16) (voters, learners []string) {
	g, unpin := c.node.pinGroup(group)
	defer unpin()
	if g == nil {
		return nil, nil
	}
	return g.configuredNodes()
}

// collectDigests asks each node that is not in digests yet for its digest of a group at an index, and adds the replies
// to digests.
func (c *checksums) collectDigests(ctx context.Context, nodes []string, group uint16, index uint64,
	digests map[string][32]byte) {
	for _, node := range nodes {
		if _, ok := digests[node]; ok {
			continue
		}
		call := &peerrpc.Digest{Group: group, Index: index}
		if c.node.rpc.Call(ctx, node, call) == nil {
			digests[node] = call.Reply
		}
	}
}

// compareWithVoters compares this node's digest with those of the group's voters, waiting up to checksumTimeout for
// them. It logs and counts the result. If this node differs from a majority, it stops so that it copies a snapshot.
func (c *checksums) compareWithVoters(ctx context.Context, group uint16, own checksum) {
	n := c.node
	digests := map[string][32]byte{}
	voters, _ := c.listHolders(group)
	if slices.Contains(voters, n.o.Node) {
		digests[n.o.Node] = own.digest
	}
	found := differsUnknown
	for until := time.Now().Add(checksumTimeout); time.Now().Before(until); beat.Sleep(ctx, time.Second) {
		c.collectDigests(ctx, voters, group, own.index, digests)
		found = compareDigests(own.digest, digests, len(voters))
		if found == differsHere || len(digests) == len(voters) {
			break
		}
		if ctx.Err() != nil {
			return
		}
	}
	n.metrics.checksums.WithLabelValues(found.String()).Inc()
	switch found {
	case differsHere:
		n.log.Error("state of this node differs from the other nodes; replacing it with a snapshot", "group", group,
			"index", own.index)
		n.stopForSnapshot(errors.New("the state of this node differs from the other nodes"))
	case differsThere:
		n.log.Warn("state of another node differs from this node; that node will replace its state with a snapshot",
			"group", group,
			"index", own.index)
	case differsDisputed:
		n.log.Error("nodes have different states, and there is no majority to determine the correct one",
			"group", group, "index", own.index)
	}
}

// comparisonResult says whose rows differ.
type comparisonResult int

const (
	differsUnknown comparisonResult = iota // too few nodes have answered, and those agree
	differsNobody
	differsHere
	differsThere
	differsDisputed // digests differ, and none is known to be that of a majority
)

func (d comparisonResult) String() string {
	return [...]string{"unknown", "same", "differs", "other_differs", "disputed"}[d]
}

// compareDigests judges this node's digest against those that the voters of a group have given. The correct digest is
// that of a majority.
func compareDigests(own [32]byte, digests map[string][32]byte, voters int) comparisonResult {
	count := map[[32]byte]int{}
	for _, digest := range digests {
		count[digest]++
	}
	for digest, n := range count {
		switch {
		case n <= voters/2:
		case digest != own:
			return differsHere
		case n == len(digests):
			return differsNobody
		default:
			return differsThere
		}
	}
	if len(count) > 1 {
		return differsDisputed
	}
	return differsUnknown
}
