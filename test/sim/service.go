package sim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/world"
)

const (
	jobEvery = time.Second
	// In good service, every job is complete jobWithin after it was due, and half of them after usualJobWithin.
	jobWithin, usualJobWithin = 5 * time.Second, 200 * time.Millisecond
)

// service judges whether jobs keep completing while a fault continues. Each mail group has a steady sender and a
// healthy worker. They start before the fault and have no timeouts, so only the product can free them from a sick node.
// A fault may add sick workers to the probe's passing mailboxes.
type service struct {
	*run
	stop func()

	mu     sync.Mutex
	jobs   []*job
	byBody map[string]*job
}

type job struct {
	mailbox        string
	due, completed time.Time
}

// startService starts the senders and workers. The caller must call stop.
func (r *run) startService() *service {
	s := &service{run: r, byBody: map[string]*job{}}
	s.stop = r.background(func(ctx context.Context) {
		var all sync.WaitGroup
		for _, mailbox := range r.probe.passing {
			all.Go(func() { s.sendJobs(ctx, mailbox) })
			all.Go(func() { s.workJobs(ctx, mailbox) })
		}
		all.Wait()
	})
	return s
}

func (s *service) sendJobs(ctx context.Context, mailbox string) {
	sender := s.probe.client.Sender(mailbox)
	for world.Sleep(ctx, jobEvery) {
		body, j := s.probe.body(0), &job{mailbox: mailbox, due: time.Now()}
		s.mu.Lock()
		s.jobs = append(s.jobs, j)
		s.byBody[string(body)] = j
		s.mu.Unlock()
		sender.Send(ctx, body)
	}
}

func (s *service) workJobs(ctx context.Context, mailbox string) {
	if err := s.probe.client.Work(ctx, mailbox, s.completeJob); ctx.Err() == nil {
		s.world.Failf("the healthy worker of %s has ended: %v", mailbox, err)
	}
}

func (s *service) completeJob(_ context.Context, m *client.Message) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if j := s.byBody[string(m.Body)]; j != nil && j.completed.IsZero() {
		j.completed = time.Now()
	}
	return nil
}

// checkJobs fails the run unless the service is good for the jobs that become due during the given time.
func (s *service) checkJobs(lasts time.Duration) bool {
	from := time.Now()
	if !world.Sleep(s.world.Context(), lasts+jobWithin) {
		return false
	}
	for _, mailbox := range s.probe.passing {
		if err := s.judgeJobs(mailbox, from, from.Add(lasts)); err != nil {
			s.world.Failf("bad service in %s, although a majority and a worker are healthy: %v", mailbox, err)
			return false
		}
	}
	return true
}

func (s *service) judgeJobs(mailbox string, from, to time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var took []time.Duration
	for _, j := range s.jobs {
		if j.mailbox != mailbox || j.due.Before(from) || j.due.After(to) {
			continue
		}
		if j.completed.IsZero() || j.completed.Sub(j.due) > jobWithin {
			return fmt.Errorf("the job that was due %v ago was not complete within %v", time.Since(j.due), jobWithin)
		}
		took = append(took, j.completed.Sub(j.due))
	}
	if len(took) < int(to.Sub(from)/jobEvery)-1 {
		return fmt.Errorf("the sender has taken only %d jobs", len(took))
	}
	slices.Sort(took)
	if usual := took[len(took)/2]; usual > usualJobWithin {
		return fmt.Errorf("half of the jobs took at least %v", usual)
	}
	return nil
}
