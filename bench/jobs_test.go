package bench

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"
)

// instantJobs handles each job as it is added. It writes the row of one job a wrong number of times.
type instantJobs struct {
	Target
	JobSettings
	faulty int64
	times  int

	mu      sync.Mutex
	effects []int64
}

func (q *instantJobs) Close() error { return nil }

func (q *instantJobs) Jobs(_ context.Context, _ string, s JobSettings) (JobQueue, error) {
	q.JobSettings = s
	return q, nil
}

func (q *instantJobs) Add(_ context.Context, job Job) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	times := 1
	if job.ID == q.faulty {
		times = q.times
	}
	for range times {
		q.effects = append(q.effects, job.ID)
	}
	q.Done(job)
	return nil
}

func (q *instantJobs) Stop(context.Context) ([]int64, error) { return q.effects, nil }

func TestEachJobMustTakeEffectOnce(t *testing.T) {
	for _, w := range JobWorkloads() {
		for times, want := range []string{"job 2 took effect 0 times", "", "job 2 took effect 2 times"} {
			t.Run(w.Name, func(t *testing.T) {
				t.Parallel()
				q := &instantJobs{faulty: 2, times: times}
				o := Options{Size: 64, Rate: w.Rate, Duration: 10 * time.Millisecond, Runs: 1}
				r, err := w.Run(t.Context(), q, o)
				if want == "" && (err != nil || r.Runs[0].Messages == 0) {
					t.Errorf("got %+v and %v", r, err)
				}
				if want != "" && (err == nil || err.Error() != want) {
					t.Errorf("got %v, want %s", err, want)
				}
				if (q.Poll == shortPoll) != strings.HasSuffix(w.Name, "-5ms") {
					t.Errorf("the poll is %v", q.Poll)
				}
			})
		}
	}
}
