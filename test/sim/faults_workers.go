package sim

import (
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/simnet"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	servedBesideFrozenWorker = world.Declare("good service while a worker was frozen")
	servedBesideBrokenWorker = world.Declare("good service while a worker failed every job")
)

// frozenWorker silences a worker with many idle handlers, and leaves its connections open.
func frozenWorker(in *injection) {
	const noticedWithin = 10 * time.Second
	in.addWorker((*service).completeJob, func(s *service, host *simnet.Host) {
		in.world.Logf("a worker freezes")
		defer in.world.Cut(both([]*simnet.Host{host}, world.Hosts(in.nodes...)))(false)
		if world.Sleep(in.ctx, noticedWithin) && s.checkJobs(5*time.Second) {
			in.world.Count(servedBesideFrozenWorker)
		}
	})
}

// brokenWorker runs a worker that fails every job at once.
func brokenWorker(in *injection) {
	// The leader needs 16 failed jobs beyond one for each handler, and the worker gets about every other job.
	const noticedWithin = 90 * jobEvery
	fail := func(*service, context.Context, *client.Message) error { return errors.New("the worker is broken") }
	in.addWorker(fail, func(s *service, _ *simnet.Host) {
		in.world.Logf("a worker fails every job")
		if world.Sleep(in.ctx, noticedWithin) && s.checkJobs(10*time.Second) {
			in.world.Count(servedBesideBrokenWorker)
		}
	})
}

// addWorker calls judge while one mailbox of the service has a second worker, on a host of its own.
func (in *injection) addWorker(handle func(*service, context.Context, *client.Message) error,
	judge func(*service, *simnet.Host)) {
	if !in.checkProgress() {
		return
	}
	s := in.startService()
	defer s.stop()
	host, mailbox := in.world.NewHost(), in.probe.passing[in.rng.IntN(len(in.probe.passing))]
	c, err := in.world.Identity(probeName).Connect(in.ctx, func(o *client.Options) { o.Dial = host.Dial })
	if err != nil {
		in.world.Failf("connecting a second worker: %v", err)
		return
	}
	defer c.Close()
	defer in.background(func(ctx context.Context) {
		handler := func(ctx context.Context, m *client.Message) error { return handle(s, ctx, m) }
		if err := c.Work(ctx, mailbox, handler, client.Concurrency(12)); ctx.Err() == nil {
			in.world.Failf("the second worker of %s has ended: %v", mailbox, err)
		}
	})()
	in.pause(2*jobEvery, 4*jobEvery)
	judge(s, host)
}
