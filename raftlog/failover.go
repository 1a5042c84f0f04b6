package raftlog

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft notices a dead leader after one to three timeouts. The connections know much sooner. So a follower that has
// lost its leader asks the other voters for pre-votes, and a voter that has lost the leader too answers as if it had
// none. If all that answer agree, and are a majority, the follower campaigns at once.
//
// This decides only when an election begins. Raft holds it, by its own rules for terms, votes and logs, so a mistake
// here costs a change of leaders and never an entry. Where followers do not agree, Raft's timers do the job.

const (
	// minLeaderSilence keeps a leader whose machine is only busy from counting as lost under a short Raft timeout.
	minLeaderSilence = time.Second
	// firstPreVoteRetry is how soon a follower asks again when the others do not agree: they may notice a moment later.
	firstPreVoteRetry = 5 * time.Millisecond
)

// leaderSilenceLimit returns how long a leader may be silent before its followers consider it lost. That is three
// quarters of the Raft timeout, so that Raft has not begun an election of its own by then, but at least
// minLeaderSilence. Nodes answer pings even while their disks hang.
func (h *Host) leaderSilenceLimit() time.Duration { return max(h.o.Timeout*3/4, minLeaderSilence) }

// wakeLeaderWatch makes watchLeaders check the leaders of all groups at once. It does not block.
func (h *Host) wakeLeaderWatch() {
	select {
	case h.peersChanged <- struct{}{}:
	default:
	}
}

// watchLeaders runs until the host closes, and tries to start an election in each group whose leader is lost. While a
// leader stays lost, it retries with a growing pause.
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

// timeToNextSilenceLimit returns the time until the next peer reaches leaderSilenceLimit if it stays silent.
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

// lostLeader returns the current term, and the leader that this node follows if that leader is lost: it is down, has
// been silent for too long, or has restarted since it last acted as the leader. Otherwise leader is "".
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

// campaignIfAgreed starts an election at once if this node is a voter, the other voters grant it their pre-votes, and
// the given leader of term is still lost.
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

// requestPreVotes asks the reachable voters, except the lost leader, for pre-votes. It reports whether a majority,
// including this node, grants them and no voter refuses.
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

// candidateOrder returns the voters in the order in which they should campaign if their logs are equal. Odd groups
// reverse the order, so that the groups of a dead node do not all go to the same other node. Under load, logs are
// rarely equal.
func (g *Group) candidateOrder() []raft.Server {
	voters := slices.DeleteFunc(slices.Clone(g.raft.GetConfiguration().Configuration().Servers),
		func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	if g.id%2 == 1 {
		slices.Reverse(voters)
	}
	return voters
}

// lastEntry returns the index and term of the last log entry, even if that is not durable yet. ok is false if its term
// cannot be read.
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

// answerPreVote passes a candidate's pre-vote request to Raft and returns the response. While Raft knows a leader, it
// refuses all candidates but the one with that leader's address. So if the leader is lost, the request is given that
// address. The pre-vote is refused if this node should campaign itself, because two candidates at once would split the
// votes.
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

// pledge keeps a node from both campaigning in a term and granting a pre-vote for that term, which Raft would allow. A
// pledge expires, because otherwise a candidate that cannot win would block the others for ever.
type pledge struct {
	mu        sync.Mutex
	campaigns bool // else it has granted a pre-vote
	term      uint64
	until     time.Time
}

// tryMake records that this node campaigns in a term or, if stands is false, that it grants a pre-vote for the term. It
// records nothing and returns false while the opposite pledge for that term holds.
func (p *pledge) tryMake(stands bool, term uint64, lasts time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.campaigns != stands && p.term == term && time.Now().Before(p.until) {
		return false
	}
	p.campaigns, p.term, p.until = stands, term, time.Now().Add(lasts)
	return true
}

// outranksCandidate reports whether this node should campaign instead of a candidate: both logs end with the same
// entry, and this node comes first in candidateOrder.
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

// answerVote passes a candidate's vote request to Raft and returns the response. If the leader is lost, it marks the
// request as a leadership transfer, so that Raft does not refuse it for having a leader. Otherwise a candidate that
// Raft's own timer has started would get the pre-vote, but not the vote.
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
