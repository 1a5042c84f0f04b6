package months

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	receivedRunning = declare("message received by a program from before a new key")
	workedAfterHop  = declare("job handled by a worker from an earlier visit")
	workedReloaded  = declare("job handled after a rekey by a worker whose file reloads")
	workedUnchanged = declare("job handled after a rekey by a worker whose file cannot reload")
)

// workWithin is how soon a worker must get a job. It covers the pauses between attempts to connect.
const workWithin = time.Minute

// A worker is a call of Work that lasts as long as its program.
type worker struct {
	handled sync.Map // has the bodies
	ended   context.Context
}

func (r *run) startWorker(c *client.Client, b *mailbox) *worker {
	ended, end := context.WithCancelCause(r.ctx)
	w := &worker{ended: ended}
	r.world.Go(func() {
		end(c.Work(r.ctx, b.Name, func(_ context.Context, m *client.Message) error {
			w.handled.Store(string(m.Body), true)
			return nil
		}))
	})
	return w
}

// receiveInProgram receives with the running program of an owner, whichever file it has.
func (r *run) receiveInProgram() {
	b := pick(r, r.attended()...)
	r.receiveFrom(b, r.programOf(b.owner), r.settleAtRandom)
}

// workAcross passes a job from a service to a worker before a change of that service. An owner passes it to its own
// worker. The function that it returns passes another one.
func (r *run) workAcross(s *service) (after func()) {
	from, to := s, pick(r, r.owners...)
	if s.jobs != nil {
		from, to = r.anyLasting(), s
	}
	r.passJob(from, to)
	return func() { r.passJob(from, to) }
}

func (r *run) passAnyJob() { r.passJob(r.anySender(), pick(r, r.owners...)) }

// passJob requires that the worker of an owner handles a new job. A worker that lacks the owner's key gets the present
// file only after the job was sent.
func (r *run) passJob(from, to *service) {
	if r.programOf(to).program == nil {
		return
	}
	body := r.newName("job")
	if !r.sendJob(from, to, body) {
		return
	}
	if !to.program.file.hasKeyOf(to) {
		r.settle()
		r.deployTo(to)
	}
	p := to.program
	if p == nil {
		return
	}
	if !world.Poll(r.ctx, workWithin, func() bool { _, ok := p.worker.handled.Load(body); return ok }) {
		r.Reportf(lifetimes.Works, "the worker of %s (reloads=%v) does not get %s from %s; it has ended with: %v",
			to.Name, p.reloads(), body, from.Name, context.Cause(p.worker.ended))
		to.stopProgram()
		return
	}
	r.countIf(time.Since(p.first.written) > time.Hour, workedAfterHop)
	r.countIf(p.first.key != to.key && p.reloads(), workedReloaded)
	r.countIf(p.first.key != to.key && !p.reloads(), workedUnchanged)
}

func (r *run) sendJob(from, to *service, body string) (stored bool) {
	r.runAs(from, host{}, func(c *client.Client) {
		_, err := c.Send(r.ctx, to.jobs.Name, []byte(body), client.FailFast())
		r.world.Logf("%s sends %s to %s: %v", from.Name, body, to.jobs.Name, err)
		switch stored = err == nil; {
		case stored:
		case errors.Is(err, client.CodeFull) && to.quota > 0:
		case errors.Is(err, client.CodeKeyChanged) && to.untitled:
		case errors.Is(err, client.CodeNoKey) && !r.Before(to.jobs.keysUntil):
		default:
			r.Reportf(lifetimes.Serves, "%s cannot send to %s: %v", from.Name, to.jobs.Name, err)
		}
	})
	return stored
}
