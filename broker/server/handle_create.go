package server

import (
	"cmp"
	"crypto/rand"
	"errors"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// createPiece is how many mailboxes go into one entry while messages flow, which wait until it is applied.
const createPiece = 16

// handleMailboxCreate creates mailboxes of one group, each with a secret.
func (c *conn) handleMailboxCreate(request uint32, payload []byte) error {
	var m wire.MailboxCreate
	if err := m.Decode(payload); err != nil {
		return err
	}
	reply := &wire.MailboxCreateReply{Items: make([]wire.MailboxCreated, len(m.Items))}
	if len(m.Items) == 0 {
		c.answer(request, reply)
		return nil
	}
	g, err := c.leading(wire.SlotOf(m.Items[0].Name))
	if err != nil {
		return c.failErr(request, g, err)
	}
	return c.batch(request, g, len(m.Items), reply, func(from, to int, then func(error)) error {
		items := m.Items[from:to]
		return c.create(g, items, reply.Items[from:to], func(chosen []int) func([]byte) []byte {
			command := machine.MailboxCreate{Principal: c.principal}
			for _, i := range chosen {
				command.Items = append(command.Items, machine.MailboxCreateItem{Name: items[i].Name, ID: items[i].ID})
			}
			return command.Append
		}, func(err error) {
			g.noteKeyless(items, reply.Items[from:to])
			then(err)
		})
	})
}

// A batchPiece serves some mailboxes of a request. Unless it returns an error, it calls then once: when their results
// are filled in, or with the reason why they are not.
type batchPiece func(from, to int, then func(error)) error

// batch serves a request for n mailboxes, and answers it with reply.
func (c *conn) batch(request uint32, g *mailGroup, n int, reply wire.Message, piece batchPiece) error {
	if n > createPiece && c.server.traffic.flows() {
		return c.job(request, g, c.account.batches, func() (wire.Message, error) {
			return reply, c.createInPieces(n, piece)
		})
	}
	err := piece(0, n, func(err error) {
		if err != nil {
			c.failErr(request, g, err)
			return
		}
		c.answer(request, reply)
	})
	if err != nil {
		return c.failErr(request, g, err)
	}
	return nil
}

// errCreatedSome has an unknown outcome. The client repeats the request, and then learns what is wrong.
var errCreatedSome = refusal(wire.CodeTimeout, "not all mailboxes were created")

// createInPieces creates mailboxes a few at a time, and rests in between.
func (c *conn) createInPieces(n int, piece batchPiece) error {
	pace, done := c.batchPace(), make(chan error, 1)
	for from := 0; from < n; from += createPiece {
		err := piece(from, min(from+createPiece, n), func(err error) { done <- err })
		if err == nil {
			select {
			case err = <-done:
			case <-c.gone:
				return errCreatedSome
			}
		}
		if err != nil && from == 0 {
			return err
		}
		if err != nil || pace.rest() != nil {
			return errCreatedSome
		}
	}
	return nil
}

// create proposes those of the mailboxes that may be created: command gets their indexes, and returns what appends the
// command for them. then is called as for a [batchPiece].
func (c *conn) create(g *mailGroup, items []wire.MailboxNew, results []wire.MailboxCreated,
	command func(chosen []int) func([]byte) []byte, then func(error)) error {
	if !c.server.control.Fresh() {
		return errStale
	}
	if err := cmp.Or(g.MustLead(), c.server.mayStore()); err != nil {
		return err
	}
	names := make([]string, len(items))
	for i := range items {
		names[i] = items[i].Name
	}
	find := g.finder(names)
	var fresh []int
	for i := range items {
		code, isNew, err := c.checkCreate(g, &items[i], find)
		if err != nil {
			return err
		}
		if results[i] = (wire.MailboxCreated{Code: code, Group: g.ID()}); isNew {
			fresh = append(fresh, i)
		}
	}
	room, release := c.server.reserveMailboxes(c.principal, len(fresh))
	for _, i := range fresh[room:] {
		results[i].Code = wire.CodeFull
	}
	done := &createDone{conn: c, results: results, release: release, then: then}
	// Secrets come before the mailboxes, so that a mailbox that exists can always seal session headers.
	var all []node.Command
	for i, item := range items {
		if results[i].Code == wire.CodeOK {
			done.asked = append(done.asked, i)
			put := &machine.KeyPut{Mailbox: item.ID, Generation: node.FirstGeneration}
			rand.Read(put.Key[:])
			all = append(all, node.NewCommand(put.Append, node.Nobody{}))
		}
	}
	if len(done.asked) == 0 {
		done.Done(&machine.Outcome{}, nil)
		return nil
	}
	all = append(all, node.NewCommand(command(done.asked), done))
	err := c.underRight(func() error {
		for _, i := range done.asked {
			if err := c.may(wire.ActionManage, items[i].Name, ""); err != nil {
				return err
			}
		}
		return nil
	}, func(stands func() bool) error { return g.Propose(stands, all...) })
	if err != nil {
		release()
	}
	return err
}

// A finder is [storage.Reader.MailboxByName] for the names that it was made for.
type finder func(name string) (storage.Mailbox, error)

// finder returns one that reads nothing more if all names are free.
func (g *mailGroup) finder(names []string) finder {
	if unused, err := g.Rows().Unused(names, nil); err != nil || !unused {
		return g.Rows().MailboxByName
	}
	return func(string) (storage.Mailbox, error) { return storage.Mailbox{}, storage.ErrNotFound }
}

// checkCreate refuses a mailbox that belongs to another group, that the principal may not create, or whose name is
// taken. The machine refuses a taken name too, but then the secret that was proposed before the mailbox would stay for
// ever, because no mailbox refers to it. One that is neither refused nor new was created by an earlier attempt.
func (c *conn) checkCreate(g *mailGroup, item *wire.MailboxNew, find finder) (code wire.Code, isNew bool, err error) {
	if slotGroup(wire.SlotOf(item.Name), len(c.server.mail)) != g.ID() {
		return wire.CodeBadRequest, false, nil
	}
	if err := c.may(wire.ActionManage, item.Name, ""); errors.Is(err, errStale) {
		return 0, false, err
	} else if err != nil {
		c.noteDenied(err)
		return wire.CodePermissionDenied, false, nil
	}
	if erased, err := c.server.erased(g.ID(), item.ID); erased || err != nil {
		return wire.CodeMailboxGone, false, err // the ledger would delete it again
	}
	mb, err := find(item.Name)
	switch {
	case errors.Is(err, storage.ErrNotFound):
		return wire.CodeOK, true, nil
	case err == nil && mb.ID != item.ID:
		return wire.CodeExists, false, nil
	}
	return wire.CodeOK, false, err
}

// createDone fills in the results of mailboxes that were proposed.
type createDone struct {
	conn    *conn
	results []wire.MailboxCreated
	asked   []int // indexes of those that were proposed
	release func()
	then    func(error)
}

func (d *createDone) Done(o *machine.Outcome, err error) {
	d.release()
	if err == nil && o.Code != machine.CodeOK {
		err = codeError(o.Code)
	}
	if err != nil {
		d.then(err)
		return
	}
	for _, run := range o.Codes {
		for range run.Count {
			d.results[d.asked[0]].Code = wireCode(run.Code)
			d.asked = d.asked[1:]
		}
	}
	for _, r := range d.results {
		if r.Code != wire.CodeOK {
			d.conn.noteRefused(r.Code, "", 1)
		}
	}
	d.then(nil)
}
