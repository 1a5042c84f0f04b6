package node

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/bodies"
	"github.com/sealmq/sealmq/broker/internal/headers"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/storage"
)

// FirstGeneration is the generation number of every mailbox key.
const FirstGeneration = headers.FirstGeneration

// Mail is this node's replica of a mail group. It runs once: a group that the node gets again has a new replica.
type Mail struct {
	Group
	machine *machine.Mail
	headers *headers.Sealer
	bodies  *bodies.Group
	dead    atomic.Pointer[storage.DeadCounts] // when they were counted last; nil before
	hourly  *throttle.Log                      // for the warning of dead letters, which every backup would repeat

	endedBefore storage.Ended // what the group had counted when this replica started
	generation  uint64        // how many replicas of the group this node has started before
}

// newMail opens the state machine of a mail group, and returns a replica that has not started yet.
func newMail(n *Node, id uint16) (*Mail, error) {
	rules, err := machine.OpenMail(n.stores, id, n.o.Memory.Mailboxes)
	if err != nil {
		return nil, err
	}
	g := &Mail{machine: rules, Group: n.newGroup(id, rules), hourly: throttle.New(n.log, time.Hour)}
	g.headers, g.endedBefore = headers.NewSealer(g.rows), rules.Ended()
	g.bodies, err = n.bodies.OpenGroup(id, bodyReplica{g})
	return g, err
}

// Lookup returns the mailbox with this ID, or [storage.ErrNotFound]. The caller must not modify the mailbox.
func (g *Mail) Lookup(id [16]byte) (*storage.Mailbox, error) { return g.machine.Lookup(id) }

// Body returns the body record of a message from memory, from the local disk or from another node. The caller must not
// modify it.
func (g *Mail) Body(a storage.Address) ([]byte, error) { return g.bodies.Read(a) }

// Mailboxes returns the number of mailboxes in the group.
func (g *Mail) Mailboxes() int { return g.machine.Mailboxes() }

// WriteOut writes all applied changes of the group to the stores. Call it before reading message rows. The rows of
// mailboxes, their keys and sessions are written as soon as they are applied.
func (g *Mail) WriteOut() error {
	err := g.machine.WriteOut()
	if err != nil {
		g.node.fatal(fmt.Errorf("writing the applied state of group %d: %w", g.id, err))
	}
	return err
}

// Messages returns a snapshot of the message rows that includes everything applied before the call. The caller must
// close the snapshot.
func (g *Mail) Messages() (storage.Reader, io.Closer, error) {
	if err := g.WriteOut(); err != nil {
		return storage.Reader{}, nil, err
	}
	reader, closer := g.node.stores.Snapshot(g.id)
	return reader, closer, nil
}

const (
	// tickEvery is how often the leader proposes a tick, which moves the group's time if nothing else does, and removes
	// expired messages.
	tickEvery = 30 * time.Second
	// tickPoll is how soon a node that takes over as the leader proposes its first tick. After its own start it waits
	// for tickEvery, in which a clock that is not set yet may become right.
	tickPoll = time.Second
)

// proposeTicks proposes ticks while this node leads the group, so that replicated time moves.
func (g *Mail) proposeTicks(ctx context.Context) {
	ctx, release := g.WithLifetime(ctx)
	defer release()
	every := cmp.Or(g.node.o.Testing.TickEvery, tickEvery)
	said := g.machine.Ended()
	for last := time.Now(); background.NextBeat(ctx, min(every, tickPoll)) == nil; {
		if time.Since(last) < every {
			continue
		}
		if g.MustLead() == nil {
			last = time.Now()
			g.proposeTick()
			said = g.logRemovedMessages(said)
		} else {
			said = g.machine.Ended()
		}
	}
}

// logRemovedMessages logs how many messages have expired or were dropped since the totals in before, if any. It returns
// the current totals.
func (g *Mail) logRemovedMessages(before storage.Ended) (now storage.Ended) {
	now = g.machine.Ended()
	if now != before {
		g.node.log.Info("removed unacknowledged messages", "group", g.id,
			"expired", now.Expired-before.Expired, "dropped", now.Dropped-before.Dropped)
	}
	return now
}

// deadWarning is how long before dead messages are removed the log says so.
const deadWarning = 24 * time.Hour

// countDead counts the dead messages of the group for the metrics.
func (g *Mail) countDead(rows storage.Reader) error {
	dead, err := rows.CountDead(uint32(g.Clock().Confirmed(g.NowMillis())/60_000) + uint32(deadWarning/time.Minute))
	if err != nil {
		return err
	}
	g.dead.Store(&dead)
	g.warnOfDead(dead)
	return nil
}

// warnOfDead warns of the dead messages that are removed soon, at most hourly, if this node leads the group.
func (g *Mail) warnOfDead(dead storage.DeadCounts) {
	if dead.Soon > 0 && g.MustLead() == nil {
		g.hourly.Warn("dead letters will expire within a day; list them with: sealmq dead ls MAILBOX",
			"group", g.id, "messages", dead.Soon, "mailboxes", dead.MailboxesSoon)
	}
}

// proposeTick proposes a tick, and another one as long as the machine has not removed everything that has expired.
func (g *Mail) proposeTick() {
	command := machine.Tick{}
	g.proposer.addNow(Command{command.Append, tickDone{g}})
}

type tickDone struct{ group *Mail }

func (d tickDone) Done(o *machine.Outcome, err error) {
	if err == nil && o.More {
		d.group.proposeTick()
	}
}

// SealHeader encrypts a session header with the mailbox's secret, so that the stored header becomes unreadable when the
// mailbox is deleted.
func (g *Mail) SealHeader(mailbox, session [16]byte, header []byte) ([]byte, error) {
	return g.headers.Seal(mailbox, session, header)
}

// Headers returns the headers of a mailbox's sessions by session ID. It omits sessions that no longer exist.
func (g *Mail) Headers(mb *storage.Mailbox, sessions [][16]byte) (map[[16]byte][]byte, error) {
	return g.headers.ReadHeaders(mb, sessions, g.Clock().Confirmed(g.TimeMillis()))
}

// ForgetKey removes the key of a deleted mailbox from memory.
func (g *Mail) ForgetKey(mailbox [16]byte) { g.headers.ForgetKey(mailbox) }

// isMovingHere reports whether the group is still moving to this node, so that nobody relies on this replica yet.
func (g *Mail) isMovingHere() bool { return !g.HasVote() && !g.node.votesIn(g.id) }

// hasStaleLeader reports whether another node's report about the group's leader is better than this replica's own
// knowledge. That happens because no leader contacts a replica that is out of the configuration.
func (g *Mail) hasStaleLeader(by *Holding) bool {
	s := g.log.State()
	return by.Leader != "" && by.Leader != g.node.o.Node && !g.node.votesIn(g.id) &&
		(s.Leader == "" || by.Term > s.Term)
}

// addEndedSinceStart adds to sum the messages that this replica has removed unread since it started.
func (g *Mail) addEndedSinceStart(sum storage.Ended) storage.Ended {
	now := g.machine.Ended()
	sum.Expired += now.Expired - g.endedBefore.Expired
	sum.Dropped += now.Dropped - g.endedBefore.Dropped
	return sum
}
