package months

import (
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
)

var (
	sentAcrossChange = declare("running program sent before and after a change")
	sentWithFormer   = declare("message sent with a former key")
	formerRefused    = declare("send refused for a replaced key")
)

// A program is a client that keeps running, also between visits.
type program struct {
	*client.Client
	first, file *file   // the credentials with which it has started, and those that it has now
	dir         string  // has its file; empty if it has the text from its environment
	worker      *worker // only an owner has one
}

func (p *program) reloads() bool { return p.dir != "" }

// programOf returns the host with the running program of a service.
func (r *run) programOf(s *service) host {
	if s.program == nil && !r.startProgram(s) {
		return host{}
	}
	return host{file: s.program.file, program: s.program}
}

func (r *run) startProgram(s *service) bool {
	f := r.packFile(s)
	p := &program{first: f, file: f}
	o := s.OnHost(client.FromCredentials(f.text))
	if r.chance(50) {
		p.dir = r.newHostDir()
		o = r.deployFile(s, f, p.dir)
	}
	r.world.Logf("start the program of %s, reloads=%v", s.Name, p.reloads())
	var err error
	if p.Client, err = r.world.ConnectLasting(r.ctx, o); err == nil {
		s.program = p
	}
	if err == nil && s.jobs != nil {
		p.worker = r.startWorker(p.Client, s.jobs)
	}
	return r.must("start the program of "+s.Name, err)
}

func (r *run) deploy() { r.deployTo(r.anyLasting()) }

// deployTo gives the present file to the program of a service. It restarts a program that cannot follow.
func (r *run) deployTo(s *service) {
	p := s.program
	if p == nil || !p.reloads() || s.hasLostKeySince(p.file.key) {
		s.stopProgram()
		r.startProgram(s)
		return
	}
	r.world.Logf("deploy the file of %s", s.Name)
	p.file = r.packFile(s)
	r.deployFile(s, p.file, p.dir)
	r.settle()
}

func (s *service) stopProgram() {
	if s.program != nil {
		s.program.Close()
		s.program = nil
	}
}

func (r *run) stopPrograms() {
	for _, s := range r.senders {
		s.stopProgram()
	}
}

// retirePrograms ends the programs that would be more than ten days old after a hop, because their timers cost time.
func (r *run) retirePrograms(hop time.Duration) {
	for _, s := range r.senders {
		if s.program != nil && time.Since(s.program.first.written)+hop > 10*day {
			s.stopProgram()
		}
	}
}

func (r *run) sendFromProgram() {
	s := r.anyLasting()
	r.sendFrom(s, pick(r, r.mailboxes...), r.programOf(s))
}

// sendAcross lets a program send to one of some mailboxes before a change, so that it has a session. The function that
// it returns sends again.
func (r *run) sendAcross(changing ...*mailbox) (after func()) {
	if len(changing) == 0 {
		return func() {}
	}
	s, i := r.anyLasting(), slices.Index(r.mailboxes, pick(r, changing...))
	before := r.sendFrom(s, r.mailboxes[i], r.programOf(s))
	return func() {
		err := r.sendAndOpen(s, r.mailboxes[i], r.programOf(s))
		r.countIf(before == nil && err == nil, sentAcrossChange)
	}
}

// sendAndOpen sends, and lets the owner read the mailbox unless it is away.
func (r *run) sendAndOpen(s *service, b *mailbox, h host) error {
	err := r.sendFrom(s, b, h)
	if err == nil && slices.Contains(r.attended(), b) {
		r.peekAt(b, host{})
	}
	return err
}

// excusesOutdated reports whether the manual lets a send fail because its host has not followed a change. asks says
// whether the message has asked for a receipt.
func (r *run) excusesOutdated(s *service, b *mailbox, h host, asks bool, err error) bool {
	key, changed := h.keyOf(s), errors.Is(err, client.CodeKeyChanged)
	switch {
	case key != s.key && (s == b.owner && changed || asks && isAboutReceipts(err)):
		return true // A former key loses its own mailboxes at once.
	case !changed || h.file == nil:
		return false
	case r.IsOverdue(key):
		r.world.Count(formerRefused)
		return true
	}
	// The certificate of a lost identity is not renewed, so it never names a new key of the organisation.
	return s.hasLostKeySince(key) && h.file.orgReplaced != r.orgReplaced
}

func isAboutReceipts(err error) bool {
	return errors.Is(err, client.CodeReceiptMailbox) || errors.Is(err, client.CodeKeyChanged)
}

// hasLostKeySince reports whether a service has lost one of its keys, or a later one.
func (s *service) hasLostKeySince(k *lifetimes.Key) bool {
	i := slices.Index(s.former, k)
	return i >= 0 && slices.ContainsFunc(s.former[i:], func(k *lifetimes.Key) bool { return !k.Rekeyed })
}
