package client

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/settinglist"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// MailboxSpec describes a mailbox for [Client.EnsureMailboxes] to create or update.
type MailboxSpec struct {
	Name string
	// Policy lists requirements for messages in addition to sealing, such as [envelope.PolicySigned]. A mailbox's
	// policy cannot be changed, so it is an error if the mailbox exists with a weaker policy.
	Policy envelope.Policy
	// Settings are applied to both new and existing mailboxes. Settings that are not listed keep their values.
	Settings []Setting
	// MustBeNew makes the spec fail with [CodeExists] if the mailbox exists. The mailbox is not modified.
	MustBeNew bool
	// InheritChoices keeps the policy and keys=local of the last mailbox with this name, even with MustBeNew. Set it if
	// the program creates the mailbox whenever it is missing, and ignores [CodeExists].
	InheritChoices bool
	// ShortKeysByDefault gives a new mailbox keys-last=30d in place of 1y, unless Settings has keys-last. Unlike that
	// setting, it leaves an existing mailbox alone.
	ShortKeysByDefault bool
}

// Ensured is the result for one [MailboxSpec].
type Ensured struct {
	Name string
	Err  error

	ID      [16]byte
	Group   uint16
	Created bool
	Changed bool // the mailbox existed, and its settings were updated or its first keys were published
}

// EnsureMailboxes creates any missing mailboxes, with their settings and keys, and updates the settings of existing
// ones. Afterwards each mailbox belongs to this client and accepts messages. The call is idempotent, so a service can
// make it at every start, on many hosts concurrently. A name that has another owner fails with [CodeExists]. The
// principal needs the manage permission for the names. Until it is closed, the client renews the keys of these
// mailboxes in the background, so they keep accepting messages even if nobody receives from them.
//
// A new mailbox gets [KeysLastYearSetting], unless its spec has keys-last or keys=local.
//
// A missing mailbox keeps the policy, keys=local and the lack of that year from the last one with its name, unless that
// was deleted with this key store or the spec has MustBeNew. Otherwise a node could undo them by hiding the mailbox.
//
// A mailbox that senders would refuse or skip for lack of a title causes an [EventWarning].
//
// The results always match specs in number and order, and a failed spec does not affect the others. The returned error
// is that of the first failed spec. If ctx has no deadline, the call continues for as long as the nodes respond.
func (c *Client) EnsureMailboxes(ctx context.Context, specs ...MailboxSpec) ([]Ensured, error) {
	ctx, answered, stop := pace.WhileAnswered(ctx)
	defer stop()
	err := c.retry(ctx, func(ctx context.Context) error {
		if _, err := c.transport.Groups(ctx); err != nil {
			return err
		}
		c.self.LookForSwitch(ctx, 0)
		return c.checkMayOwn()
	})
	results := make([]Ensured, len(specs))
	byGroup := map[uint16][]wantedMailbox{}
	for i := range specs {
		w := wantedMailbox{&specs[i], &results[i]}
		w.Name, w.Err = w.spec.Name, err
		if err != nil {
			continue
		}
		w.Err = w.spec.check()
		if w.Err == nil {
			w.Group = c.transport.KnownGroup(wire.SlotOf(w.Name))
			byGroup[w.Group] = append(byGroup[w.Group], w)
		}
	}
	var batches [][]wantedMailbox
	for _, all := range byGroup {
		batches = slices.AppendSeq(batches, slices.Chunk(all, wire.EnsureItems))
	}
	e := &ensureCall{c, answered}
	pace.SeveralAtOnce(batches, func(batch []wantedMailbox) {
		e.ensureBatch(ctx, batch)
		for _, w := range batch {
			w.Group = c.transport.KnownGroup(wire.SlotOf(w.Name)) // A restore may have changed it.
		}
	})
	for _, r := range results {
		if r.Err == nil {
			c.renewer.Add(r.Name)
		}
	}
	c.warnUntitled(ctx, results)
	if i := slices.IndexFunc(results, func(r Ensured) bool { return r.Err != nil }); i >= 0 {
		err = results[i].Err
	}
	return results, err
}

func (s *MailboxSpec) check() error {
	if err := wire.CheckName(s.Name); err != nil {
		return errs.BadName(s.Name)
	}
	if s.Policy&^(envelope.PolicySealed|envelope.PolicySigned|envelope.PolicyPadded) != 0 {
		return errs.New(CodeBadRequest, nil, "unknown mailbox policy %#x", uint16(s.Policy))
	}
	if len(s.Settings) == 0 {
		return nil
	}
	return settinglist.Check(settinglist.Ordered(s.Settings))
}

func (s *MailboxSpec) policy() envelope.Policy { return s.Policy | envelope.PolicySealed }

// settings returns the settings in the order of their numbers. It leaves out the setting keys if that has no value.
func (s *MailboxSpec) settings() []Setting {
	open := func(v Setting) bool { return v.Setting == wire.SettingKeys && v.Value == wire.KeysUnset }
	return slices.DeleteFunc(settinglist.Ordered(s.Settings), open)
}

// wantedMailbox is a spec with its result.
type wantedMailbox struct {
	spec *MailboxSpec
	*Ensured
}

// ensureCall is one call of EnsureMailboxes.
type ensureCall struct {
	c        *Client
	answered func()
}

// ensureBatch creates or completes mailboxes of one group, and records the result of each.
func (e *ensureCall) ensureBatch(ctx context.Context, all []wantedMailbox) {
	left, err := e.ensureTogether(ctx, all)
	for _, w := range left {
		w.Err = e.c.explainDenial(w.Name, wire.ActionManage, err)
	}
}

// ensureTogether looks up all mailboxes with one request, and creates the missing ones with another. It returns the
// mailboxes that its error applies to.
func (e *ensureCall) ensureTogether(ctx context.Context, all []wantedMailbox) (left []wantedMailbox, err error) {
	if slices.ContainsFunc(all, func(w wantedMailbox) bool { return !w.spec.MustBeNew }) {
		if all, err = e.completeExisting(ctx, all); err != nil {
			return all, err
		}
	}
	if all, err = e.createMailboxes(ctx, all); err == nil {
		all, err = e.completeExisting(ctx, all)
	}
	if err == nil && len(all) > 0 {
		err = errs.Unreachable(nil, "another client created and deleted the mailbox concurrently")
	}
	return all, err
}

// completeExisting completes the mailboxes that exist, and returns the others: after an error, all.
func (e *ensureCall) completeExisting(ctx context.Context, all []wantedMailbox) (missing []wantedMailbox, err error) {
	var m wire.MailboxEnsure
	for _, w := range all {
		m.Items = append(m.Items, wire.MailboxWanted{Name: w.Name, Settings: w.spec.settings()})
	}
	results, err := e.sendRequest(ctx, &m)
	if err != nil {
		return all, err
	}
	var own []int
	for i, w := range all {
		switch code := results[i].Code; {
		case code == wire.CodeNotFound:
			missing = append(missing, w)
		case code != wire.CodeOK && code != wire.CodePreconditionFailed:
			w.Err = e.refusalError(w, results[i])
		case w.spec.MustBeNew:
			w.Err = e.c.notCreatedError(w.Name, wire.CodeExists)
		default:
			own = append(own, i)
		}
	}
	pace.SeveralAtOnce(own, func(i int) { all[i].Err = e.completeMailbox(ctx, all[i], results[i].Code != wire.CodeOK) })
	return missing, nil
}

// createMailboxes creates mailboxes. It returns those that somebody else has created meanwhile, or that its error is
// about.
func (e *ensureCall) createMailboxes(ctx context.Context, all []wantedMailbox) (left []wantedMailbox, err error) {
	if ctx.Err() != nil {
		return all, errs.Ended(context.Cause(ctx), nil, false)
	}
	c, id := e.c, e.c.identity()
	if len(all) == 0 {
		return nil, nil
	}
	now, err := c.keys.AskClocks(ctx, wire.SlotOf(all[0].Name))
	if err != nil {
		return all, err
	}
	c.keys.WarnOfClocks(now)
	keys := c.storeFirstKeys(ctx, all, now)
	m := wire.MailboxEnsure{OwnerKey: id.PublicKey(), Lineage: id.Lineage()}
	for _, k := range keys {
		m.Items = append(m.Items, k.Item)
	}
	results, err := e.sendRequest(ctx, &m)
	var made, unused []*creation
	for i, k := range keys {
		switch {
		case err != nil:
			left = append(left, k.wantedMailbox)
		case results[i].Code == wire.CodeOK:
			k.ID, k.Created = k.Item.ID, true
			made = append(made, k)
			continue
		case results[i].Code == wire.CodeExists && !k.spec.MustBeNew:
			left = append(left, k.wantedMailbox)
		default:
			k.Err = e.refusalError(k.wantedMailbox, results[i])
		}
		// An attempt whose answer was lost may have created what a later one is refused. The only copy of keys stays.
		if err != nil && errs.As(err).Outcome == Definite ||
			err == nil && (k.InCluster() || results[i].Code == wire.CodeExists) {
			unused = append(unused, k)
		}
	}
	c.noteCreated(made)
	c.dropFirstKeys(unused)
	return left, err
}

// sendRequest sends a request to ensure mailboxes, and returns a result for each of its items.
func (e *ensureCall) sendRequest(ctx context.Context, m *wire.MailboxEnsure) ([]wire.MailboxEnsured, error) {
	if len(m.Items) == 0 {
		return nil, nil
	}
	return requestInGroups(ctx, e.c, m.Items,
		func(w wire.MailboxWanted) string { return w.Name }, func(r wire.MailboxEnsured) wire.Code { return r.Code },
		func(slot uint16, items []wire.MailboxWanted) ([]wire.MailboxEnsured, error) {
			part, reply := *m, wire.MailboxEnsureReply{}
			part.Items = items
			err := e.c.callSlot(ctx, slot, &part, &reply)
			if err == nil {
				e.answered()
			}
			return reply.Items, err
		})
}

// refusalError returns the error for a mailbox that a node has refused to ensure.
func (e *ensureCall) refusalError(w wantedMailbox, r wire.MailboxEnsured) error {
	switch {
	case r.Code == wire.CodeExists && !w.spec.MustBeNew:
		return errs.FromCode(r.Code, 0, "a mailbox with this name belongs to another principal")
	case r.Detail != "" && r.Code != wire.CodePermissionDenied:
		return errs.FromCode(r.Code, 0, r.Detail)
	}
	return e.c.notCreatedError(w.Name, r.Code)
}

// completeMailbox brings the settings and keys of an existing mailbox of this principal in line with its spec. differs
// says that its settings are not those of the spec.
func (e *ensureCall) completeMailbox(ctx context.Context, w wantedMailbox, differs bool) error {
	box, err := e.c.mailbox(w.Name)
	if err != nil {
		return err
	}
	known, err := box.resolve(ctx, 0)
	if err == nil {
		known, err = box.keys.ResumeOwnership(ctx, known)
	}
	if err == nil {
		err = w.spec.checkCompatible(box, known)
	}
	if err == nil {
		known, differs, err = box.keys.EnsureSettings(ctx, known, w.spec.settings(), differs)
	}
	if err != nil {
		return err
	}
	e.answered()
	w.ID, w.Changed = known.Ref.ID, differs || known.Record == nil
	if known, err = box.keys.RenewForEnsure(ctx, known, w.spec.policy(), w.Changed); err != nil {
		return err
	}
	if differs && settinglist.ValueOf(w.spec.Settings, wire.SettingDeliveryRate) != 0 {
		shown, _ := e.c.ShowMailbox(ctx, w.Name) // A failure costs only the warning.
		e.c.warnOfLowRate(shown)
	}
	return w.spec.checkCompatible(box, known) // another host may have published the first keys
}

// checkCompatible returns an error if a mailbox can never be what the spec says.
func (s *MailboxSpec) checkCompatible(box *mailbox, known *resolved) error {
	switch {
	case !box.keys.Owns(known):
		e := errs.FromCode(wire.CodeExists, 0, "the mailbox exists, and its keys were created by another identity")
		e.Hint = newestKeyHint
		return e
	case known.Record != nil && s.policy()&^known.Record.Policy != 0:
		e := errs.New(CodePreconditionFailed, nil, "the mailbox exists with a weaker policy than requested")
		e.Hint = "A mailbox's policy cannot be changed. Use another name, or delete the mailbox first"
		return e
	}
	return nil
}

// creation is a mailbox that is about to be created.
type creation struct {
	wantedMailbox
	mailboxkeys.FirstKeys
	policy   envelope.Policy // with the choices that the mailbox inherits
	settings []Setting       // likewise
}

// storeFirstKeys makes keys for mailboxes and puts them into the key store. It leaves out those that get an error.
func (c *Client) storeFirstKeys(ctx context.Context, all []wantedMailbox, now mailboxkeys.Clocks) (keys []*creation) {
	var copies []*keystore.Ring
	var alone []*creation
	for _, w := range all {
		keys = append(keys, &creation{wantedMailbox: w, policy: w.spec.policy(), settings: w.spec.settings()})
	}
	pace.SeveralAtOnce(keys, func(k *creation) {
		if k.spec.inheritsChoices() {
			k.policy, k.settings = c.keys.AddInheritedChoices(k.Name, k.policy, k.settings)
		}
		if c.allowsDefaultYear(k.spec, k.settings) {
			k.settings = mailboxkeys.AddDefaultYear(k.settings)
		}
	})
	for _, k := range keys {
		var err error
		k.FirstKeys, err = mailboxkeys.GenerateFirstKeys(c.identity(), k.Name, newID(), k.policy, k.settings, now)
		switch {
		case errs.Is(err, CodeBadRequest):
			k.Err = err
		case err != nil:
			k.Err = errs.New(CodeInternal, err, "cannot generate keys")
		case k.InCluster():
			copies, k.Ring = append(copies, k.Ring), nil
		default:
			alone = append(alone, k)
		}
	}
	if err := c.opts.KeyStore.store.AddCopies(copies); err != nil && !store.IsReadOnly(err) {
		c.log.Warn("cannot copy the keys of new mailboxes to the key store", "error", err)
	}
	pace.SeveralAtOnce(alone, func(k *creation) {
		if ctx.Err() != nil {
			k.Err = errs.Ended(context.Cause(ctx), nil, false)
			return
		}
		if err := store.RetryLocked(ctx, func() error { return c.opts.KeyStore.store.Replace(k.Ring) }); err != nil {
			k.Err = errs.New(CodeConfig, err, "")
		}
	})
	return slices.DeleteFunc(keys, func(k *creation) bool { return k.Err != nil })
}

// allowsDefaultYear reports whether neither the spec nor the mailbox's predecessor declines the default keys-last=1y.
func (c *Client) allowsDefaultYear(spec *MailboxSpec, settings []Setting) bool {
	if spec.ShortKeysByDefault || !spec.inheritsChoices() {
		return !spec.ShortKeysByDefault
	}
	before, _ := c.opts.Pins.store.Recall(c.opts.Cluster, spec.Name, c.self.Is) // No node can cause an error.
	return before == nil || !c.keys.InheritsShortKeys(spec.Name, before.Mailbox, settings)
}

// dropFirstKeys removes the keys of mailboxes that were not created. If some stay, they only take room.
func (c *Client) dropFirstKeys(unused []*creation) {
	pace.SeveralAtOnce(unused, func(k *creation) { c.opts.KeyStore.store.Replace(&keystore.Ring{Mailbox: k.Item.ID}) })
}

// noteCreated pins this identity as the owner of new mailboxes, with their key records, in place of whatever the client
// knew under their names.
func (c *Client) noteCreated(made []*creation) {
	if len(made) == 0 {
		return
	}
	self, names, records := c.self.Claim(), make([]string, len(made)), make([]*pinstore.Record, len(made))
	notes := map[string]keystore.NameNote{}
	for i, k := range made {
		notes[k.Name] = mailboxkeys.NameNoteOf(k.Choices)
		box, _ := c.mailbox(k.Name) // the name was checked
		names[i], records[i] = k.Name, box.rememberFirstRecord(k, &self)
	}
	c.keys.WriteNameNotes(notes)
	if err := c.opts.Pins.store.PinCreated(names, records); err != nil {
		c.log.Warn("cannot pin the owner of new mailboxes", "error", err)
	}
}

// rememberFirstRecord remembers the first key record, so that the client takes no other in its place. For all else that
// is to be known of the mailbox it has yet to ask.
func (b *mailbox) rememberFirstRecord(k *creation, self *pinstore.Claim) *pinstore.Record {
	first := &resolved{
		Ref: wire.MailboxRef{Slot: b.slot, ID: k.ID}, Record: k.Record, Signer: self, Owner: b.c.Principal(),
		Version: k.Record.Version, Keys: uint8(settinglist.ValueOf(k.Item.Settings, wire.SettingKeys)),
		TTL: defaultTTL, Incarnation: b.c.Incarnation(), Clocks: k.Clocks,
	}
	first.Newest = first.AsNewest(b.c.opts.Cluster)
	b.keys.RememberChoices(k.ID, k.Choices)
	if before := b.cachedView(); before != nil {
		b.markOutdated(before.Ref)
	}
	b.replaceView(first, func(cached *resolved) bool { return cached == nil || cached.Ref != first.Ref })
	return first.Newest
}

// inheritsChoices reports whether a new mailbox takes over the security choices of the last one with its name.
func (s *MailboxSpec) inheritsChoices() bool { return !s.MustBeNew || s.InheritChoices }
