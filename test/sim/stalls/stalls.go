// Package stalls requires that good jobs keep completing beside bad jobs, bad workers, limits and full disks, and that
// idle workers are woken.
//
// A schedule plays every scenario of this file's table once, in random order, on a cluster without other traffic. A
// scenario causes its trouble and lets it continue while it waits for the good jobs. It also fails if the trouble has
// not come about, because it has then tested nothing.
package stalls

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/test/sim/world"
)

// EventPrefix begins the names of the events of this package.
const EventPrefix = "stalls: "

// A scenario is one kind of trouble. Its event is counted when it has passed.
type scenario struct {
	event world.Event
	play  func(*scene) error
}

func declare(name string, play func(*scene) error) scenario {
	return scenario{world.Declare(EventPrefix + name), play}
}

var scenarios = []scenario{
	declare("fleet recovers beside a stuck worker", recoverBesideStuckWorker),
	declare("fleet with a backlog recovers beside a stuck worker", recoverBehindBacklog),
	declare("fleet with ordering keys recovers beside a stuck worker", recoverKeysBesideStuckWorker),
	declare("worker recovers beside one that only postpones", recoverBesidePostponer),
	declare("broken worker kills no job of a busy one", workBesideBrokenWorker),

	declare("hanging jobs die at their time limit", hangUntilDead),
	declare("hanging jobs take turns with good ones", hangInTurns),
	declare("hanging jobs that ignore their time limit stop the worker", hangBeyondLimit),
	declare("postponed jobs take turns with good ones", postponeInTurns),
	declare("turns cure a stall of postponed jobs", cureWithTurns),

	declare("max-leased holds through a failover", limitLeases),
	declare("delivery-rate holds through a failover", limitRate),

	declare("lone jobs take two log entries each", countEntriesOfLoneJobs),
	declare("idle workers wake after a pause", wakeAfterPause),
	declare("idle workers wake under limits", wakeUnderLimits),
	declare("idle workers wake after delays", wakeAfterDelays),
	declare("idle workers wake after an expired lease", wakeAfterExpiredLease),
	declare("idle workers wake for freed keys and requeues", wakeForKeysAndRequeues),
	declare("idle workers wake after a failover", wakeAfterFailover),
	declare("idle workers wake for a new key epoch", wakeForNewEpoch),

	declare("full disk is freed of dead segments", func(s *scene) error { return s.fillAndFreeDisk(inBlocks) }),
	declare("full disk is freed between live messages", func(s *scene) error { return s.fillAndFreeDisk(interleaved) }),
}

const (
	// serviceName is the identity that owns, fills and works on all mailboxes.
	serviceName = "jobs"
	// A scenario that takes this much simulated time counts as stuck.
	scenarioWithin = 10 * time.Minute
)

// A scene is one run of a scenario.
type scene struct {
	world  *world.World
	ctx    context.Context // ends with the scene
	rng    *rand.Rand
	client *client.Client
	prefix string // of the scene's mailboxes

	fail    context.CancelCauseFunc // ends the scene from any goroutine
	running sync.WaitGroup          // the goroutines that end with ctx
	stuck   *time.Timer             // ends the scene after scenarioWithin
}

// Run plays the scenarios of the world's seed. It then fails the world with all those that have failed.
func Run(w *world.World) {
	if err := addService(w); err != nil {
		w.Failf("cannot add the service: %v", err)
		return
	}
	var failures error
	for _, i := range w.Rand("scenarios").Perm(len(scenarios)) {
		if !w.AwaitHealthy(w.Context()) {
			return
		}
		name := scenarios[i].event.Name
		w.Logf("begin: %s", name)
		s := &scene{world: w, rng: w.Rand(name), prefix: fmt.Sprint(serviceName, ".scene-", i, ".")}
		if err := s.perform(scenarios[i].play); err != nil {
			w.Logf("failed: %s: %v", name, err)
			failures = errors.Join(failures, fmt.Errorf("%s: %w", name, err))
			continue
		}
		w.Count(scenarios[i].event)
	}
	if failures != nil {
		w.Failf("%v", failures)
	} else if w.AwaitFloor(w.Context()) {
		w.Finish()
	}
}

func addService(w *world.World) error {
	if _, err := w.NewIdentity(serviceName, pki.Service); err != nil {
		return err
	}
	return w.Grant(w.Context(), serviceName, "manage,send,receive", serviceName+".>")
}

// connectService gives the scene a new client.
func (s *scene) connectService() (err error) {
	s.client, err = s.world.Identity(serviceName).Connect(s.world.Context())
	return err
}

// hop lets d pass while the nodes are down, which starts a clock hold. It closes all clients.
func (s *scene) hop(d time.Duration) error {
	s.stuck.Reset(d + scenarioWithin)
	if err := s.world.Hop(s.ctx, d); err != nil {
		return err
	}
	return s.connectService()
}

// perform plays a scenario, and then stops its workers and deletes its mailboxes.
func (s *scene) perform(play func(*scene) error) error {
	if err := s.connectService(); err != nil {
		return err
	}
	defer func() { s.client.Close() }()
	s.ctx, s.fail = context.WithCancelCause(s.world.Context())
	s.stuck = time.AfterFunc(scenarioWithin, func() { s.fail(fmt.Errorf("it has not ended after %v", scenarioWithin)) })
	defer s.stuck.Stop()
	err := play(s)
	if cause := context.Cause(s.ctx); cause != nil {
		err = cause
	}
	s.fail(nil)
	s.running.Wait()
	return errors.Join(err, s.deleteMailboxes())
}

func (s *scene) deleteMailboxes() error {
	ctx, cancel := context.WithTimeout(s.world.Context(), time.Minute)
	defer cancel()
	for m, err := range s.world.Admin().Mailboxes(ctx, client.MailboxFilter{Prefix: s.prefix}) {
		if err == nil {
			err = s.client.DeleteMailbox(ctx, m.Name)
		}
		if err != nil {
			return fmt.Errorf("deleting its mailboxes: %w", err)
		}
	}
	return nil
}

// createMailbox returns the name of a new mailbox. It ends the scene if it fails.
func (s *scene) createMailbox(settings ...client.Setting) string {
	name := fmt.Sprint(s.prefix, "box-", s.rng.Uint32())
	if _, err := s.client.EnsureMailboxes(s.ctx, client.MailboxSpec{Name: name, Settings: settings}); err != nil {
		s.fail(fmt.Errorf("creating %s: %w", name, err))
	}
	return name
}

// between draws a number from least to most.
func (s *scene) between(least, most int) int { return least + s.rng.IntN(most-least+1) }

// sleep waits for d, and reports false if the scene has ended.
func (s *scene) sleep(d time.Duration) bool { return world.Sleep(s.ctx, d) }
