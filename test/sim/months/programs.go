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

// A program is a client that keeps running, also between visits. It has its credentials from the environment, so it
// never gets a newer file.
type program struct {
	*client.Client
	file *file
	// knows has the key with which the program has first seen each owner.
	knows map[*service]*lifetimes.Key
}

// programOf returns the host with the running program of a service.
func (r *run) programOf(s *service) host {
	if s.program == nil {
		r.world.Logf("start the program of %s", s.Name)
		f := r.packFile(s)
		c, err := r.world.ConnectLasting(r.ctx, s.OnHost(client.FromCredentials(f.text)))
		if !r.must("start the program of "+s.Name, err) {
			return host{}
		}
		s.program = &program{Client: c, file: f, knows: map[*service]*lifetimes.Key{}}
	}
	return host{file: s.program.file, program: s.program}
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

// retirePrograms ends the programs that would be more than ten days old after a hop, because idling costs real time.
func (r *run) retirePrograms(hop time.Duration) {
	for _, s := range r.senders {
		if s.program != nil && time.Since(s.program.file.written)+hop > 10*day {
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
	h := r.programOf(s)
	before := r.sendFrom(s, r.mailboxes[i], h)
	return func() {
		err := r.sendAndOpen(s, r.mailboxes[i], h)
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
	case r.world.Unenforced: // Only a person can move a pin to the replacement of a lost key.
		return h.program != nil && b.owner.hasLostKeySince(h.program.knows[b.owner])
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
