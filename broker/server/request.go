package server

import (
	"cmp"
	"time"

	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// request is one request of a caller. A handler receives it together with the decoded message, which owns its memory.
//
// A handler returns a reply or an error. It runs on the goroutine that reads the caller's requests, so the commands
// that it proposes keep the order of the requests. A handler that has to wait returns the result of
// [request.respondInBackground], [request.runJob], [request.proposeChange] or [request.proposeControl]. These methods
// take a function that produces the reply later, and return a nil reply and a nil error once they have taken over the
// request.
type request struct {
	*caller
	group   Group              // the group whose leader a failure names; the control group by default
	pace    *pace              // if set, the caller is throttled after the reply for the time that the handler took
	respond func(wire.Message) // sends the reply or the failure; must not block
}

// serve runs a handler and responds with its result.
func (r *request) serve(h *handler, m wire.Message) {
	r.finish(h.serve(r, m))
	if r.pace != nil {
		r.pace.chargeAndPause()
	}
}

// finish responds with the failure for err, or else with the reply. It does nothing if both are nil.
func (r *request) finish(reply wire.Message, err error) {
	if err != nil {
		r.respond(r.reportFailure(r.group, err))
	} else if reply != nil {
		r.respond(reply)
	}
}

// requireLeader returns the mail group of a slot, and an error unless this node leads it. A failure of the request then
// names that group's leader.
func (r *request) requireLeader(slot uint16) (*mailGroup, error) {
	g, err := r.server.requireSlotLeader(slot)
	r.group = g
	return g, err
}

// mailboxByID returns a mailbox and its group if this node leads the group and the caller has all of actions. A failure
// of the request then names that group's leader.
func (r *request) mailboxByID(ref wire.MailboxRef, actions wire.Actions) (*mailGroup, *storage.Mailbox, error) {
	g, mb, err := r.authorizeAtLeader(ref, actions)
	r.group = g
	return g, mb, err
}

// mailboxByName is like mailboxByID for a mailbox name. Any one of actions is sufficient.
func (r *request) mailboxByName(name string, actions ...wire.Actions) (*mailGroup, *storage.Mailbox, error) {
	g, err := r.requireLeader(wire.SlotOf(name))
	if err != nil {
		return nil, nil, err
	}
	mb, err := r.authorizeByName(g, name, actions...)
	return g, &mb, err
}

// respondInBackground responds with the result of do, which runs on its own goroutine.
func (r *request) respondInBackground(do func() (wire.Message, error)) (wire.Message, error) {
	go func() { r.finish(do()) }()
	return nil, nil
}

// runJob responds with the result of expensive work, which runs in the background. The work counts against the
// principal's quota of jobs, and waits for the caller's other jobs and for a slot of place.
func (r *request) runJob(place quotaSemaphore, do func() (wire.Message, error)) (wire.Message, error) {
	return r.runJobAfter(func() error { return nil }, func() (wire.Message, error) { return r.runWithSlot(place, do) })
}

// runJobAfter runs prepare and then do in the background, and responds with the result. It counts against the
// principal's quota of jobs. Only do waits for the caller's other jobs, and neither takes a slot.
func (r *request) runJobAfter(prepare func() error, do func() (wire.Message, error)) (wire.Message, error) {
	if r.account.jobs.Add(1) > jobsPerPrincipal {
		r.account.jobs.Add(-1)
		return nil, errTooManyJobs
	}
	r.jobs.all.Go(func() {
		defer r.account.jobs.Add(-1)
		if err := prepare(); err != nil {
			r.finish(nil, err)
			return
		}
		r.jobs.one <- struct{}{}
		defer func() { <-r.jobs.one }()
		if r.awaitWritable() != nil {
			r.finish(nil, errStopping)
			return
		}
		r.finish(do())
	})
	return nil, nil
}

// runWithSlot waits for a slot of place, and holds it while do runs.
func (r *request) runWithSlot(place quotaSemaphore, do func() (wire.Message, error)) (wire.Message, error) {
	if !place.acquire(r.ctx.Done(), time.Time{}) {
		return nil, errStopping
	}
	defer place.release()
	return do()
}

var errTooManyJobs = refusal(wire.CodeOverloaded, "this principal has too many long-running requests in progress")

// runListing runs read as a throttled job, and responds with its result. It first catches up with the given groups,
// because clients act on what a listing contains and on what it lacks. read must call step for each item that it
// examines.
func (r *request) runListing(groups []Group, read func(step func() error) (wire.Message, error)) (wire.Message, error) {
	catchUp := func() error {
		if !r.server.control.Fresh() {
			return errStale
		}
		return r.catchUp(groups)
	}
	return r.runJobAfter(catchUp, func() (wire.Message, error) {
		return r.runWithSlot(r.account.listings, func() (wire.Message, error) {
			if !r.server.control.Fresh() {
				return nil, errStale
			}
			p := r.listingPace()
			defer p.chargeAndPause()
			return read(p.pauseIfDue)
		})
	})
}

// catchUp makes this node's replicas of the groups current. A replica can lack any number of committed entries: after a
// restart, for example, it applies its log only when the group has a leader again.
func (r *request) catchUp(groups []Group) error {
	err := question.ForEachGroup(groups, func(_ int, g Group) error {
		if g.CatchUp(r.ctx) != nil {
			return errNotCurrent(g)
		}
		return nil
	})
	if err != nil && len(groups) == 1 && groups[0].MustLead() != nil { // The client then looks for the leader.
		r.group = groups[0]
		return node.ErrNotLeader
	}
	return err
}

// readMessages calls read with a snapshot of a mailbox's messages. The caller needs the stat permission.
func (r *request) readMessages(name string, read func(rows storage.Reader, mb *storage.Mailbox) error) error {
	g, mb, err := r.mailboxByName(name, wire.ActionStat)
	if err != nil {
		return err
	}
	return r.withSnapshot(g, func(rows storage.Reader) error { return read(rows, mb) })
}

// withSnapshot calls read with a snapshot of a group's messages. It first waits for one of the principal's slots,
// because read may scan a whole mailbox.
func (r *request) withSnapshot(g *mailGroup, read func(rows storage.Reader) error) error {
	if !r.account.messageLists.acquire(r.ctx.Done(), time.Time{}) {
		return errStopping
	}
	defer r.account.messageLists.release()
	rows, closer, err := g.Messages()
	if err != nil {
		return err
	}
	defer closer.Close()
	return read(rows)
}

// change is a command that changes one mailbox.
type change struct {
	group   *mailGroup
	mailbox *storage.Mailbox
	needs   wire.Actions   // checked again when the command is proposed
	act     *machine.Audit // if set, it is written to the audit log before the command is proposed
	command func(dst []byte) []byte
	also    []node.Command // proposed directly after the command

	// reply and after are optional. They are called in log order if the command succeeds, and must not block.
	reply func(*machine.Outcome) wire.Message // the default is [wire.Done]
	after func(*machine.Outcome)              // called after the reply is queued
}

// proposeChange proposes a change, and responds when the change has been applied.
func (r *request) proposeChange(c change) (wire.Message, error) {
	reply, after := c.reply, c.after // the completion must not keep the command in memory
	submit := func(done func(error)) error {
		command := node.NewCommand(c.command, completion(func(o *machine.Outcome, err error) {
			if err = outcomeError(o, err); err == nil {
				var m wire.Message = &wire.Done{}
				if reply != nil {
					m = reply(o)
				}
				r.respond(m)
				if after != nil {
					after(o)
				}
			}
			done(err)
		}))
		return r.proposeIf(func() error { return r.mayUse(c.mailbox, c.needs) }, c.group,
			append([]node.Command{command}, c.also...)...)
	}
	if c.act == nil {
		return nil, submit(func(err error) { r.finish(nil, err) })
	}
	return r.respondInBackground(func() (wire.Message, error) {
		return nil, r.runAudited(c.act, func() error {
			done := make(awaited, 1)
			return done.wait(submit(func(err error) { done <- err }))
		})
	})
}

// proposeControl proposes a command of the control group that requires admin on a resource. It calls release, if set,
// when the command has completed or failed. reply runs on its own goroutine after the command has been applied, even if
// the command found nothing to remove.
func (r *request) proposeControl(resource string, command func([]byte) []byte, release func(),
	reply func(*machine.Outcome) (wire.Message, error)) (wire.Message, error) {
	done := completion(func(o *machine.Outcome, err error) {
		if release != nil {
			release()
		}
		if err != nil || o.Code != machine.CodeOK && o.Code != machine.CodeNotFound {
			r.finish(nil, outcomeError(o, err))
			return
		}
		kept := *o
		r.respondInBackground(func() (wire.Message, error) { return reply(&kept) })
	})
	decide := func() error { return r.mayOnPattern(wire.ActionAdmin, resource) }
	if err := r.proposeIf(decide, r.server.control, node.NewCommand(command, done)); err != nil {
		done(nil, err)
	}
	return nil, nil
}

// completion adapts a function to [node.Completion].
type completion func(*machine.Outcome, error)

func (f completion) Done(o *machine.Outcome, err error) { f(o, err) }

// awaited is the completion of a command that a goroutine waits for. It needs a capacity of one.
type awaited chan error

func (a awaited) Done(o *machine.Outcome, err error) { a <- outcomeError(o, err) }

// wait takes the result of proposing the command. It returns that error, or else waits for the command's error.
func (a awaited) wait(proposed error) error {
	if proposed != nil {
		return proposed
	}
	return <-a
}

// commitAll proposes all commands before it waits for them, so that they can share a write to the log.
func commitAll[C any](control Control, commands []C, encode func(*C, []byte) []byte) (err error) {
	done := make(awaited, len(commands))
	for i := range commands {
		command := node.NewCommand(func(dst []byte) []byte { return encode(&commands[i], dst) }, done)
		if err := control.ProposeNow(command); err != nil {
			return err
		}
	}
	for range commands {
		err = cmp.Or(err, <-done)
	}
	return err
}
