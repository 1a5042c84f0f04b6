package clustertest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/local"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

func withOwnZone(o *broker.Options) { o.Zone = "site-" + o.Node }

// Each site has one node. Clients are as far from every node as the nodes are from each other.
func TestThreeSitesSurviveTheLossOfEach(t *testing.T) {
	for _, roundTrip := range []time.Duration{30 * time.Millisecond, 80 * time.Millisecond} {
		SimulateSubtest(t, roundTrip.String(), func(t *testing.T) { testThreeSites(t, roundTrip) })
	}
}

func testThreeSites(t *testing.T, roundTrip time.Duration) {
	network := simnet.Current()
	network.SetLatency(roundTrip/2, roundTrip/2)
	s := NewSite(t, 3, 4, withOwnZone, func(o *broker.Options) {
		o.RaftTimeout = local.TimeoutAcross
		o.Testing.LeadAfter = 2 * time.Second
	})
	ops := admin.New(s.Admin)
	awaitLeader := func(node string) {
		ledElsewhere := func(g admin.LayoutGroup) bool { return g.Leader != node }
		Eventually(t, node+" to lead all groups", func() bool {
			l, err := ops.Layout(t.Context())
			return err == nil && !slices.ContainsFunc(l.Groups, ledElsewhere)
		})
	}
	jobs := startJobChain(s, OneInEachGroup("stage", 4))
	Check(t, ops.SetLeaderZone(t.Context(), "site-n2"))
	awaitLeader("n2")
	for _, lost := range []string{"n1", "n2", "n3"} {
		network.Isolate(network.Host(s.Nodes[lost].Peer.Address)) // Nobody is told that its connections have ended.
		s.Kill(lost)
		jobs.awaitJobs(t, jobs.confirmed.Load()+5)
		reason := Try(admin.New(s.Admin).CreateBackup(t.Context(), admin.BackupOptions{})).In(t).Inexact
		if reason != "" {
			t.Errorf("without %s, the backup is inexact: %s", lost, reason)
		}
		network.Heal()
		Check(t, s.Start(lost))
		awaitLeader("n2")
		s.Finds(OnlyNoKit)
	}

	before := s.Finds(OnlyNoKit)
	jobs.awaitJobs(t, jobs.confirmed.Load()+20)
	for i, g := range s.Finds(OnlyNoKit).Groups {
		if g.Term != before.Groups[i].Term {
			t.Errorf("group %d has had an election without a fault", i)
		}
	}
	Check(t, ops.SetLeaderZone(t.Context(), ""))
	Eventually(t, "another leader", func() bool {
		l, err := ops.Layout(t.Context())
		return err == nil && slices.ContainsFunc(l.Groups, func(g admin.LayoutGroup) bool { return g.Leader == "n1" })
	})
}

// jobChain sends numbered jobs through mailboxes, whose handlers send each job on before they acknowledge it.
type jobChain struct {
	confirmed atomic.Int64 // the jobs below this number were stored in the first mailbox
	finished  sync.Map
}

func startJobChain(s *Site, mailboxes []string) *jobChain {
	c, ctx := new(jobChain), s.T.Context()
	var running sync.WaitGroup
	s.T.Cleanup(running.Wait)
	s.Create(mailboxes...)
	for i, mailbox := range mailboxes {
		handle := func(ctx context.Context, m *client.Message) error {
			if i+1 < len(mailboxes) {
				return Try(s.Owner.Send(ctx, mailboxes[i+1], m.Body)).Err
			}
			c.finished.Store(string(m.Body), true)
			return nil
		}
		running.Go(func() {
			if err := s.Owner.Work(ctx, mailbox, handle); ctx.Err() == nil {
				s.T.Errorf("the worker of %s has ended: %v", mailbox, err)
			}
		})
	}
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
			if _, err := s.Owner.Send(ctx, mailboxes[0], fmt.Append(nil, c.confirmed.Load())); err == nil {
				c.confirmed.Add(1)
			} else if ctx.Err() == nil {
				s.T.Errorf("a send has failed: %v", err)
			}
		}
	})
	return c
}

// awaitJobs waits until each of the first jobs has passed all mailboxes.
func (c *jobChain) awaitJobs(t *testing.T, count int64) {
	for job := range count {
		Eventually(t, fmt.Sprint("job ", job), func() bool {
			_, finished := c.finished.Load(fmt.Sprint(job))
			return finished
		})
	}
}

func TestLeaderZoneWithoutNodesIsReported(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := NewSite(t, 1, 1, withOwnZone)
		Check(t, admin.New(s.Admin).SetLeaderZone(t.Context(), "site-n1"))
		Check(t, s.Stop("n1"))
		moved := s.Nodes["n1"]
		moved.Zone = "elsewhere"
		s.Nodes["n1"] = moved
		Check(t, s.Start("n1"))
		s.Finds("leader_zone_unused site-n1")
	})
}
