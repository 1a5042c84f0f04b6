package stalls

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/world"
)

// The scenarios of this file limit all workers of a mailbox together.

const (
	// backlogLasts is how long a backlog takes at the limit.
	backlogLasts = 12 * time.Second
	// failoverWithin is how long a failover may interrupt the workers.
	failoverWithin = 15 * time.Second
	// transit bounds the time from the leader's decision on a delivery to the start of an idle handler.
	transit = 30 * time.Millisecond
)

func limitLeases(s *scene) error {
	const takes = 500 * time.Millisecond
	limit := s.between(1, 5)
	q := s.newQueue(withBackoff(retryDelay, time.Second, client.MaxLeasedSetting(uint64(limit)))...)
	_, err := q.drainThroughFailover(limit*int(backlogLasts/takes), takes)
	if most := q.countMostAtOnce(); most != limit {
		err = errors.Join(err, fmt.Errorf("up to %d jobs ran at once under max-leased=%d", most, limit))
	}
	return err
}

func limitRate(s *scene) error {
	perSecond := []int{1, 3, 10, 25}[s.rng.IntN(4)]
	q := s.newQueue(withBackoff(retryDelay, time.Second, client.DeliveryRateSetting(uint64(perSecond), time.Second))...)
	failover, err := q.drainThroughFailover(perSecond*int(backlogLasts/time.Second), quickJob)
	return errors.Join(err, q.checkRate(perSecond, failover))
}

// drainThroughFailover gives a backlog to two healthy workers and a broken one, and takes the leader away meanwhile.
// It returns the time of that. The broken worker may use up half of the limit.
func (q *queue) drainThroughFailover(jobs int, takes time.Duration) (failover time.Time, err error) {
	q.startWorker("worker 1", handlers, completeAfter(takes))
	q.startWorker("worker 2", handlers, completeAfter(takes))
	q.startWorker("the broken worker", handlers, failAtOnce)
	q.sleep(time.Second)
	backlog := q.sendJobs(jobs, job{})
	began := time.Now()
	q.sleep(backlogLasts/4 + time.Duration(q.rng.Int64N(int64(backlogLasts/2))))

	leader := q.world.Leader(q.group())
	failover = time.Now()
	[]func(*world.Node){(*world.Node).Kill, (*world.Node).CutPower}[q.rng.IntN(2)](leader)
	defer leader.Start()
	err = q.requireCompletion(backlog, began, 2*backlogLasts+failoverWithin)
	return failover, errors.Join(err, q.requireDead(0, 0))
}

// listDeliveries returns the first run of each lease. A node repeats a lease whose verdict it lacks, and the verdict
// can end that lease while the second run continues.
func (q *queue) listDeliveries() (first []run) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range q.runs {
		if !slices.ContainsFunc(first, func(o run) bool { return o.job == r.job && o.attempt == r.attempt }) {
			first = append(first, *r)
		}
	}
	return first
}

// countMostAtOnce returns the most handlers that were running at one time, in all workers together.
func (q *queue) countMostAtOnce() (most int) {
	var running []run
	for _, r := range q.listDeliveries() {
		running = slices.DeleteFunc(running, func(o run) bool { return !o.ended.IsZero() && !o.ended.After(r.began) })
		running = append(running, r)
		most = max(most, len(running))
	}
	return most
}

// checkRate returns an error if any period had more deliveries than the rate and one burst allow.
func (q *queue) checkRate(perSecond int, failover time.Time) error {
	burst := max(float64(perSecond)/10, 1)
	all := q.listDeliveries()
	// A worker's first deliveries after the failover may be those that the former leader could no longer send.
	granted, afterFailover := make([]time.Time, len(all)), map[*worker]float64{}
	for i, r := range all {
		granted[i] = r.began.Add(-transit)
		if granted[i].After(failover) && afterFailover[r.worker] < burst {
			afterFailover[r.worker]++
			granted[i] = failover.Add(-transit)
		}
	}
	for _, from := range granted {
		count := 0
		for i, r := range all {
			if granted[i].Before(from) {
				continue
			}
			count++
			if period := r.began.Sub(from); float64(count) > float64(perSecond)*period.Seconds()+burst {
				return fmt.Errorf("%d jobs were delivered in %v under delivery-rate=%d/s", count, period, perSecond)
			}
		}
	}
	return nil
}
