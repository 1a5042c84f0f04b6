package node

import (
	"context"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// standing is a node's answer to seedStanding. Unlike its holdings, it is confirmed by the quorum of each group.
//
//	standing  u8 version 1, u8 flags, bytes8 zone, u64 done, u64 total, u8 groups, and for each: u16 group, u8 flags,
//	          uvarint index of the configuration, and its voters and learners as uvarint count, bytes8 replica...
type standing struct {
	wiped       bool
	noRoom      bool // a snapshot does not fit on its disk
	zone        string
	done, total uint64 // bytes of what it is copying
	// groups are those in which the node has applied all that was committed when it was asked.
	groups []groupStanding
}

type groupStanding struct {
	layout.Replica
	group uint16
	// The committed configuration, as names of replicas. Only its leader sends the long one of the control group.
	configIndex      uint64
	voters, learners []string
}

const (
	standingWiped, standingNoRoom   = 1, 2
	standingComplete, standingVotes = 1, 2
)

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

func (s *standing) append(dst []byte) []byte {
	dst = append(dst, seedVersion, flagIf(s.wiped, standingWiped)|flagIf(s.noRoom, standingNoRoom))
	dst = codec.AppendU64(codec.AppendU64(codec.AppendBytes8(dst, []byte(s.zone)), s.done), s.total)
	dst = append(dst, byte(len(s.groups)))
	for _, g := range s.groups {
		dst = append(codec.AppendU16(dst, g.group), flagIf(g.Complete, standingComplete)|flagIf(g.Votes, standingVotes))
		dst = codec.AppendUvarint(dst, g.configIndex)
		dst = appendNames(appendNames(dst, g.voters), g.learners)
	}
	return dst
}

func appendNames(dst []byte, names []string) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(names)))
	for _, name := range names {
		dst = codec.AppendBytes8(dst, []byte(name))
	}
	return dst
}

func readNames(r *codec.Reader) (names []string) {
	for range r.Count(storage.MaxLayoutNodes, 1) {
		names = append(names, string(r.Bytes8()))
	}
	return names
}

// parseStanding ignores what follows the groups. It returns the zero value for a malformed answer.
func parseStanding(b []byte) standing {
	r := codec.NewReader(b)
	version, flags := r.U8(), r.U8()
	s := standing{wiped: flags&standingWiped != 0, noRoom: flags&standingNoRoom != 0}
	s.zone, s.done, s.total = string(r.Bytes8()), r.U64(), r.U64()
	for range r.U8() {
		group, flags := r.U16(), r.U8()
		replica := layout.Replica{Complete: flags&standingComplete != 0, Votes: flags&standingVotes != 0}
		s.groups = append(s.groups, groupStanding{replica, group, r.Uvarint(), readNames(&r), readNames(&r)})
	}
	if version != seedVersion || r.Err() != nil {
		return standing{}
	}
	return s
}

// answerStanding answers seedStanding.
func (n *Node) answerStanding() []byte {
	s := standing{wiped: n.wiped.Load(), zone: n.o.Zone}
	awaitsRows, bodies := n.Lacks() == LacksState, uint64(0)
	if n.joined.Load() != nil {
		s.groups = n.groupStandings()
		for _, g := range n.mail {
			awaitsRows = awaitsRows || !g.Held() && n.Placement(g.id).Has(n.o.Node)
		}
		for g := range n.held() {
			if g.lacksBelow.Load() > 0 {
				bodies += g.liveBytes()
			}
		}
	}
	if s.total = bodies; awaitsRows {
		s.total, s.noRoom = n.snapshots.Progress.TotalBytes.Load(), n.snapshots.Progress.NoRoom.Load()
	}
	s.done = min(n.snapshots.Progress.DoneBytes.Load(), s.total)
	return s.append(nil)
}

// groupStandings asks all groups at once, so that one without a leader does not use up the time of the others.
func (n *Node) groupStandings() []groupStanding {
	all := make([]groupStanding, n.o.Groups+1)
	current := make([]bool, len(all))
	var asking sync.WaitGroup
	for id := range uint16(len(all)) {
		asking.Go(func() { all[id], current[id] = n.groupStanding(id) })
	}
	asking.Wait()
	return slices.DeleteFunc(all, func(g groupStanding) bool { return !current[g.group] })
}

func (n *Node) groupStanding(id uint16) (s groupStanding, current bool) {
	s.group = id
	g, unpin := n.pinGroup(id)
	defer unpin()
	// A replica that is about to be dropped gets no more entries, so waiting for it would be in vain.
	if g == nil || id != controlGroup && !n.Placement(id).Has(n.o.Node) && !g.HasVote() {
		return s, false
	}
	ctx, hasBodies := context.Background(), func() bool { return true }
	mail, unpinMail := n.pin(id)
	defer unpinMail()
	if mail != nil {
		ctx, hasBodies = mail.life, mail.hasObtainableBodies
	} else if id != controlGroup {
		return s, false
	}
	if g.CatchUp(ctx) != nil {
		return s, false
	}
	s.Votes = g.HasVote()
	s.Complete = hasBodies() && !n.Stalled() && !n.leaving.Load() && !n.Stopping() && !n.wiped.Load()
	if at := g.rules.Applied(); id != controlGroup || g.MustLead() == nil {
		s.configIndex = at.ConfigIndex
		s.voters, s.learners = raftlog.Replicas(at.Config)
	}
	return s, true
}

// askStandings asks the nodes of a layout that respond. The result has a zero value for a node without an answer.
func (l *Layouts) askStandings(ctx context.Context, of *storage.Layout) map[string]standing {
	var mu sync.Mutex
	var asking sync.WaitGroup
	all := map[string]standing{}
	for _, node := range of.Nodes {
		if mayHoldGroups(&node) && l.Answers(node.Name) {
			asking.Go(func() {
				answer, _ := l.node.askNode(ctx, node.Name, &seedQuestion{what: seedStanding})
				mu.Lock()
				defer mu.Unlock()
				all[node.Name] = parseStanding(answer)
			})
		}
	}
	asking.Wait()
	return all
}
