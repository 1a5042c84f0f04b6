package raftlog

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft notices a dead leader after one to three timeouts. The connections know much sooner. So a follower that misses
// its leader asks the other voters for pre-votes, and one that misses the leader too answers as if it had none. If all
// that answer agree, and are a majority, the follower stands for election at once.
//
// This decides only when an election begins. Raft holds it, by its own rules for terms, votes and logs, so a mistake
// here costs a change of leaders and never an entry. Where followers do not agree, Raft's timers do the job.

const (
	// minLeaderSilence keeps short timeouts from making a leader missed whose machine is only busy.
	minLeaderSilence = time.Second
	// firstPreVoteRetry is how soon a follower asks again when the others do not agree: they may notice a moment later.
	firstPreVoteRetry = 5 * time.Millisecond
)

// leaderSilenceLimit returns how long a node may be silent before it is missed. That is less than the timeout, so that
// no follower's Raft has begun an election of its own by then. Nodes answer pings whatever their disks do.
func (h *Host) leaderSilenceLimit() time.Duration { return max(h.o.Timeout*3/4, minLeaderSilence) }

// wakeLeaderWatch makes watchLeaders look at once.
func (h *Host) wakeLeaderWatch() {
	select {
	case h.peersChanged <- struct{}{}:
	default:
	}
}

// watchLeaders replaces leaders that are missed, until the host closes.
func (h *Host) watchLeaders() {
	timer := time.NewTimer(h.leaderSilenceLimit())
	defer timer.Stop()
	for again := firstPreVoteRetry; ; {
		select {
		case <-timer.C:
		case <-h.peersChanged:
			again = firstPreVoteRetry
		case <-h.ctx.Done():
			return
		}
		next, missed := h.timeToNextSilenceLimit(), false
		var all sync.WaitGroup
		for _, g := range *h.running.Load() {
			if term, leader := g.lostLeader(); leader != "" {
				missed = true
				all.Go(func() { g.campaignIfAgreed(term, leader) })
			}
		}
		all.Wait()
		if missed {
			next, again = again, min(2*again, h.o.Timeout/20)
		} else {
			again = firstPreVoteRetry
		}
		timer.Reset(next)
	}
}

// timeToNextSilenceLimit returns how long it takes at least until one more node has been silent for too long.
func (h *Host) timeToNextSilenceLimit() time.Duration {
	next := h.leaderSilenceLimit()
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.peers {
		if left := h.leaderSilenceLimit() - time.Since(p.currentLiveness().heard); left > 0 {
			next = min(next, left)
		}
	}
	return next
}

// lostLeader returns the leader that this node follows, if it is down or silent, or was restarted since it last acted
// as the leader. Otherwise leader is "".
func (g *Group) lostLeader() (term uint64, leader string) {
	term, leader = g.transport.leader()
	p := g.host.findPeer(nodeOf(leader))
	r := g.transport.logs.raft.Load()
	if p == nil || r == nil || r.State() != raft.Follower {
		return term, ""
	}
	if s := p.currentLiveness(); s.down || time.Since(s.heard) >= g.host.leaderSilenceLimit() ||
		s.met.After(r.LastContact()) {
		return term, leader
	}
	return term, ""
}

// campaignIfAgreed makes this node stand for election if the other voters agree that it should take the leader's place.
func (g *Group) campaignIfAgreed(term uint64, leader string) {
	index, lastTerm, ok := g.lastEntry()
	if !ok || !g.HasVote() || !g.requestPreVotes(leader, vote{term: term + 1, lastIndex: index, lastTerm: lastTerm}) {
		return
	}
	now, still := g.lostLeader()
	if now == term && still == leader && g.pledge.tryMake(true, term+1, g.host.o.Timeout) {
		g.host.log.Info("leader is unreachable; starting an election", "group", g.id, "leader", nodeOf(leader))
		g.transport.campaignNow() // fails only if the group stops
	}
}

// requestPreVotes asks the voters that can be reached for pre-votes. It reports whether a majority agrees and none
// objects.
func (g *Group) requestPreVotes(leader string, v vote) bool {
	voters := g.candidateOrder()
	asked, replies := 0, make(chan voteReply, len(voters))
	for _, s := range voters {
		if id := string(s.ID); id != leader && id != g.host.o.Replica && g.host.Reachable(nodeOf(id)) {
			asked++
			g.host.work.Go(func() {
				replies <- g.transport.sendVoteRequest(s.ID, s.Address, framePreVote, v, g.host.o.Timeout/4)
			})
		}
	}
	agreed := 1
	for range asked {
		if r := <-replies; r.granted {
			agreed++
		} else if r.term > 0 { // else there was no answer
			return false
		}
	}
	return agreed > len(voters)/2
}

// candidateOrder returns the voters in the order in which they stand if their logs are equal. Odd groups reverse
// it, so that the groups of a dead node do not all go to the same other node. Under load, logs are rarely equal.
func (g *Group) candidateOrder() []raft.Server {
	voters := slices.DeleteFunc(slices.Clone(g.raft.GetConfiguration().Configuration().Servers),
		func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	if g.id%2 == 1 {
		slices.Reverse(voters)
	}
	return voters
}

// lastEntry returns the end of the log, including entries that are on their way to the disk.
func (g *Group) lastEntry() (index, term uint64, ok bool) {
	index = g.raft.LastIndex()
	if l := new(raft.Log); g.host.cache.getEntry(g.id, index, l) {
		return index, l.Term, true
	}
	term, err := g.logs.log.TermOf(index)
	return index, term, err == nil
}

// isCandidateAhead reports whether a candidate's log is ahead of this one, so that the configuration here cannot say
// whether the candidate is a voter. hashicorp/raft refuses a candidate that is no voter in the local configuration. But
// a node that has missed the promotion of a replica learns of it only from a leader, and that replica may be the only
// one whose log can win. So answerVote and answerPreVote bypass that check for such a candidate.
//
// This is safe because no guarantee of Raft rests on the voter's configuration. A replica stands only if its own latest
// configuration makes it a voter, and needs a majority of that configuration. Configurations change by one voter at a
// time, so that majority overlaps with every other one that can elect or commit in the term. The voter's part is to
// vote once in a term, and only for a log that is at least as recent as its own; Raft still checks both. The check
// that is bypassed only keeps removed replicas from disturbing the group, and it stays in force for them: a replica
// that has missed the loss of its vote has a log that is behind, and one that knows of it does not stand.
//
// [Recover] is the one change that does not overlap with the configuration before it. The replicas that it gives up may
// have any log, so a replaced replica is refused whatever its log is.
func (g *Group) isCandidateAhead(candidate string, lastIndex, lastTerm uint64) bool {
	if g.transport.logs.raft.Load() == nil {
		return false
	}
	index, term, ok := g.lastEntry()
	return ok && (lastTerm > term || lastTerm == term && lastIndex > index) && !g.host.isReplaced(candidate)
}

// answerPreVote has Raft answer a pre-vote. While Raft knows a leader, it refuses all candidates but the one with that
// leader's address. So a candidate is given this address if the leader is missed, unless this node should stand itself:
// two that stand at once would split the votes.
func (g *Group) answerPreVote(from string, q *raft.RequestPreVoteRequest, gone <-chan struct{}) (any, error) {
	q.RPCHeader = newRPCHeader(from)
	if g.isCandidateAhead(from, q.LastLogIndex, q.LastLogTerm) {
		q.ID = []byte(g.candidateOrder()[0].ID) // Raft only checks that this is a voter; there always is one
	}
	if term, leader := g.lostLeader(); leader != "" {
		if g.outranksCandidate(from, q) {
			return &raft.RequestPreVoteResponse{Term: term}, nil
		}
		q.Addr = []byte(leader)
	}
	response, err := g.transport.callRaft(q, gone)
	if r, ok := response.(*raft.RequestPreVoteResponse); ok && r.Granted {
		r.Granted = g.pledge.tryMake(false, q.Term, g.host.o.Timeout/8)
	}
	return response, err
}

// pledge keeps a node from standing for a term and granting a pre-vote for it, which Raft allows even to a candidate.
// A pledge lapses, or a candidate that cannot win would be in the way for ever.
type pledge struct {
	mu        sync.Mutex
	campaigns bool // else it has granted a pre-vote
	term      uint64
	until     time.Time
}

// tryMake makes a pledge, and returns false if the opposite one holds.
func (p *pledge) tryMake(stands bool, term uint64, lasts time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.campaigns != stands && p.term == term && time.Now().Before(p.until) {
		return false
	}
	p.campaigns, p.term, p.until = stands, term, time.Now().Add(lasts)
	return true
}

// outranksCandidate reports whether this node has the same log as a candidate, and comes before it in the succession.
func (g *Group) outranksCandidate(candidate string, q *raft.RequestPreVoteRequest) bool {
	if index, term, _ := g.lastEntry(); index != q.LastLogIndex || term != q.LastLogTerm {
		return false
	}
	for _, s := range g.candidateOrder() {
		if id := string(s.ID); id == candidate || id == g.host.o.Replica {
			return id != candidate
		}
	}
	return false
}

// answerVote has Raft answer a vote. A leader that is missed is no reason to refuse one, just as a leader is none that
// hands over. Otherwise a candidate that Raft's own timer made would get the pre-vote, and then not the vote.
func (g *Group) answerVote(from string, q *raft.RequestVoteRequest, gone <-chan struct{}) (any, error) {
	q.RPCHeader = newRPCHeader(from)
	if g.isCandidateAhead(from, q.LastLogIndex, q.LastLogTerm) {
		q.ID = nil // Raft does not look up a candidate without an ID; it records its vote by Addr
	}
	if _, leader := g.lostLeader(); leader != "" {
		q.LeadershipTransfer = true
	}
	return g.transport.callRaft(q, gone)
}
