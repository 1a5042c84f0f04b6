package server

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

var errStillCached = refusal(wire.CodeUnavailable, "other nodes may not know yet that this mailbox was deleted")

// createPiece is how many mailboxes go into one log entry while there is message traffic, which has to wait until the
// entry is applied.
const createPiece = 16

// handleMailboxCreate creates mailboxes of one group, each with a secret.
func handleMailboxCreate(r *request, m *wire.MailboxCreate) (wire.Message, error) {
	reply := &wire.MailboxCreateReply{Items: make([]wire.MailboxCreated, len(m.Items))}
	if len(m.Items) == 0 {
		return reply, nil
	}
	g, err := r.requireLeader(wire.SlotOf(m.Items[0].Name))
	if err != nil {
		return nil, err
	}
	piece := func(from, to int, then func(error)) error {
		items := m.Items[from:to]
		return createMailboxes(r, g, items, reply.Items[from:to], func(chosen []int) func([]byte) []byte {
			command := machine.MailboxCreate{Principal: r.principal}
			for _, i := range chosen {
				command.Items = append(command.Items, machine.MailboxCreateItem{Name: items[i].Name, ID: items[i].ID})
			}
			return command.Append
		}, func(err error) {
			g.noteKeyless(items, reply.Items[from:to])
			then(err)
		})
	}
	if !r.isOperator() {
		return serveBatch(r, len(m.Items), reply, piece)
	}
	act := r.newRoutineEvent(audit.MailboxCreate, "id=%x", m.Items[0].ID)
	act.Act.Mailbox = audit.NameHash(m.Items[0].Name)
	act.Act.Count = uint64(len(m.Items))
	return r.runJob(r.account.batches, func() (wire.Message, error) {
		return reply, r.runAudited(act, func() error { return createInPieces(r, len(m.Items), piece) })
	})
}

// A batchPiece serves some mailboxes of a request. Unless it returns an error, it calls then exactly once, when the
// results are filled in or with the reason why they are not.
type batchPiece func(from, to int, then func(error)) error

// serveBatch serves a request for n mailboxes and responds with reply.
func serveBatch(r *request, n int, reply wire.Message, piece batchPiece) (wire.Message, error) {
	if n > createPiece && r.server.traffic.isActive() {
		return r.runJob(r.account.batches, func() (wire.Message, error) { return reply, createInPieces(r, n, piece) })
	}
	return nil, piece(0, n, func(err error) { r.finish(reply, err) })
}

// errCreatedSome has an unknown outcome. The client retries the request and then receives the actual error.
var errCreatedSome = refusal(wire.CodeTimeout, "not all mailboxes were created")

// createInPieces creates a few mailboxes at a time, and pauses in between.
func createInPieces(r *request, n int, piece batchPiece) error {
	pace, done := r.batchPace(), make(chan error, 1)
	for from := 0; from < n; from += createPiece {
		err := piece(from, min(from+createPiece, n), func(err error) { done <- err })
		if err == nil {
			select {
			case err = <-done:
			case <-r.ctx.Done():
				return errCreatedSome
			}
		}
		if err != nil && from == 0 {
			return err
		}
		if err != nil || pace.chargeAndPause() != nil {
			return errCreatedSome
		}
	}
	return nil
}

// createMailboxes proposes the mailboxes that the caller may create. command receives their indexes and returns the
// function that appends the command. then is called as for a [batchPiece].
func createMailboxes(r *request, g *mailGroup, items []wire.MailboxNew, results []wire.MailboxCreated,
	command func(chosen []int) func([]byte) []byte, then func(error)) error {
	if !r.server.control.Fresh() {
		return errStale
	}
	if err := cmp.Or(g.MustLead(), r.server.mayStore(g)); err != nil {
		return err
	}
	names := make([]string, len(items))
	for i := range items {
		names[i] = items[i].Name
	}
	find := g.newNameFinder(names)
	var fresh []int
	for i := range items {
		code, isNew, err := checkCreate(r, g, &items[i], find)
		if err != nil {
			return err
		}
		if isNew && g.cached.IsActive(items[i].ID) {
			return errStillCached
		}
		results[i] = wire.MailboxCreated{Code: code, Group: g.ID()}
		if isNew {
			fresh = append(fresh, i)
		}
	}
	room, release, err := r.server.mailboxQuotas.Reserve(r.ctx, r.principal, len(fresh))
	if err != nil {
		return err
	}
	for _, i := range fresh[room:] {
		results[i].Code = wire.CodeFull
	}
	done := &createDone{caller: r.caller, results: results, release: release, then: then}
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
	err = r.proposeIf(func() error {
		for _, i := range done.asked {
			if err := r.may(wire.ActionManage, items[i].Name, ""); err != nil {
				return err
			}
		}
		return nil
	}, g, all...)
	if err != nil {
		release()
	}
	return err
}

// A finder is [storage.Reader.MailboxByName] for the names that it was made for.
type finder func(name string) (storage.Mailbox, error)

// newNameFinder returns a function that looks up these mailbox names. It performs no further reads if all of them are
// unused.
func (g *mailGroup) newNameFinder(names []string) finder {
	if unused, err := g.Rows().Unused(names, nil); err != nil || !unused {
		return g.Rows().MailboxByName
	}
	return func(string) (storage.Mailbox, error) { return storage.Mailbox{}, storage.ErrNotFound }
}

// checkCreate rejects a mailbox that belongs to another group, that the principal may not create, or whose name is
// taken. The state machine also rejects a taken name, but the secret that precedes the mailbox in the log would then be
// orphaned. A mailbox that is neither rejected nor new was created by an earlier attempt.
func checkCreate(r *request, g *mailGroup, item *wire.MailboxNew, find finder) (code wire.Code, isNew bool, err error) {
	if r.server.groupOf(item.Name) != g {
		return wire.CodeBadRequest, false, nil
	}
	if err := r.may(wire.ActionManage, item.Name, ""); errors.Is(err, errStale) {
		return 0, false, err
	} else if err != nil {
		r.reportIfDenied(err)
		return wire.CodePermissionDenied, false, nil
	}
	if erased, err := r.server.isErased(g.ID(), item.ID); erased || err != nil {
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
	caller  *caller
	results []wire.MailboxCreated
	asked   []int // indexes of those that were proposed
	release func()
	then    func(error)
}

func (d *createDone) Done(o *machine.Outcome, err error) {
	d.release()
	if err = outcomeError(o, err); err != nil {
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
			d.caller.reportRefusal(r.Code, "", 1)
		}
	}
	d.then(nil)
}

// handleMailboxEnsure creates mailboxes of one group with their settings and first keys, or reports which are missing.
func handleMailboxEnsure(r *request, m *wire.MailboxEnsure) (wire.Message, error) {
	e := &ensureJob{MailboxEnsure: m, request: r}
	if len(e.Items) == 0 {
		return &e.reply, nil
	}
	g, err := r.requireLeader(wire.SlotOf(e.Items[0].Name))
	if err == nil && len(e.Lineage) > lineage.MaxBytes {
		err = errLongLineage
	}
	if err != nil {
		return nil, err
	}
	e.group, e.reply.Items = g, make([]wire.MailboxEnsured, len(e.Items))
	return serveBatch(r, len(e.Items), &e.reply, e.ensureRange)
}

// ensureJob is a [wire.MailboxEnsure] request in progress.
type ensureJob struct {
	*wire.MailboxEnsure
	request *request
	group   *mailGroup
	reply   wire.MailboxEnsureReply
}

// ensureRange checks the items in [from, to), and proposes to create those that have a key record. It calls then as a
// [batchPiece] does.
func (e *ensureJob) ensureRange(from, to int, then func(error)) error {
	var asked []string
	for _, item := range e.Items[from:to] {
		if len(item.Record) == 0 {
			asked = append(asked, item.Name)
		}
	}
	find := e.group.newNameFinder(asked)
	var boxes []wire.MailboxNew
	var places []int // of boxes in the request
	for i := from; i < to; i++ {
		item := &e.Items[i]
		result, err := e.checkItem(item, find)
		if err != nil {
			return err
		}
		e.reply.Items[i] = result
		if result.Code == wire.CodeOK && len(item.Record) > 0 {
			boxes = append(boxes, wire.MailboxNew{Name: item.Name, ID: item.ID})
			places = append(places, i)
		}
	}
	if len(boxes) == 0 {
		then(nil)
		return nil
	}
	command := func(chosen []int) func([]byte) []byte {
		c := machine.CreateWithKeys{Principal: e.request.principal, Identity: e.OwnerKey, Lineage: e.Lineage}
		for _, n := range chosen {
			item := &e.Items[places[n]]
			c.Items = append(c.Items, machine.MailboxWithKeys{
				MailboxCreateItem: machine.MailboxCreateItem{Name: item.Name, ID: item.ID},
				Settings:          storedSettings(item.Settings), SignedTTL: item.SignedLife,
				Hash: sha256.Sum256(item.Record), Record: item.Record, Keyring: item.Keyring,
				ReceiptConsent: item.ReceiptConsent(), Extension: item.Extension(),
			})
		}
		return c.Append
	}
	results := make([]wire.MailboxCreated, len(boxes))
	return createMailboxes(e.request, e.group, boxes, results, command, func(err error) {
		for n, i := range places {
			e.reply.Items[i].Code = results[n].Code
		}
		then(err)
	})
}

// checkItem returns the result of an item that is rejected or is only a query, and CodeOK for any other item.
func (e *ensureJob) checkItem(item *wire.MailboxWanted, find finder) (result wire.MailboxEnsured, err error) {
	c := e.request
	if err = c.may(wire.ActionManage, item.Name, ""); err == nil {
		err = c.may(wire.ActionKeys, item.Name, c.principal)
	}
	if errors.Is(err, errStale) {
		return result, err
	} else if err != nil {
		c.reportIfDenied(err)
	} else {
		err = e.checkForm(item)
	}
	if err != nil {
		f := c.server.toFailure(e.group, err)
		c.reportRefusal(f.Code, "", 1)
		return wire.MailboxEnsured{Code: f.Code, Detail: f.Detail}, nil
	}
	if len(item.Record) > 0 {
		return result, nil
	}
	switch mb, err := find(item.Name); {
	case errors.Is(err, storage.ErrNotFound):
		result.Code = wire.CodeNotFound
	case err != nil:
		return result, err
	case mb.Owner != c.principal:
		result.Code = wire.CodeExists
	case !machine.HasSettings(&mb, storedSettings(item.Settings), e.group.Level()):
		result.Code = wire.CodePreconditionFailed
	}
	return result, nil
}

// checkForm rejects an item that would make the state machine reject the whole command.
func (e *ensureJob) checkForm(item *wire.MailboxWanted) error {
	for _, v := range item.Settings {
		if err := checkSetting(v); err != nil {
			return err
		}
	}
	if err := checkSettingsLevel(e.group, item.Settings); err != nil {
		return err
	}
	keeps := slices.Contains(item.Settings, wire.SettingValue{Setting: wire.SettingKeys, Value: wire.KeysCluster})
	switch {
	case e.request.server.groupOf(item.Name) != e.group:
		return refusal(wire.CodeBadRequest,
			"the mailbox is in a different mail group than the first mailbox of the request")
	case len(item.Record) == 0:
	case slices.ContainsFunc(item.Settings, needsSignature) != (len(item.SignedLife) > 0):
		return errSignedLife
	case keeps != (len(item.Keyring) > 0):
		return refusal(wire.CodeBadRequest, "a keyring is required with keys=cluster, and is not allowed otherwise")
	default:
		return cmp.Or(checkConsent(item.Settings, item.ReceiptConsent()),
			checkExtension(item.Settings, item.Extension()),
			checkRecordDate(item.Record, e.OwnerKey, e.group.NowMillis()))
	}
	return nil
}
