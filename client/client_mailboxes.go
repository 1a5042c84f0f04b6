package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"iter"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// Mailbox holds a mailbox's settings and message counts, as reported by the cluster.
type Mailbox struct {
	Name          string
	ID            [16]byte
	Group         uint16
	Owner         string // the principal that created the mailbox
	Ready         uint64 // messages that are available for delivery
	Leased        uint64 // messages that are in flight to receivers
	Parked        uint64 // delayed messages: sent with [After] or [At], or nacked with a [Delay]
	Dead          uint64 // messages in the dead-letter queue
	Bytes         uint64 // total size of all sealed messages
	NextSeq       uint64 // the sequence number that the next message will get
	Created       time.Time
	Oldest        time.Time     // when the oldest message was stored, zero if there is none
	RecordVersion uint64        // version of the owner's current key record, 0 if there is none
	Lease, TTL    time.Duration // the default lease (visibility timeout) and the retention period
	Waiting       []EpochCount  // message counts by key epoch
	Settings      []Setting     // all settings that the nodes report; each prints as name=value
	Expired       uint64        // messages that expired without being acknowledged
	Dropped       uint64        // messages that were dropped to make space for newer ones
	// DiskBytes is the approximate disk space that the messages use on each node. Only [Client.ShowMailbox] and
	// [Client.SetMailbox] set it.
	DiskBytes uint64
	// Pieces is the number of stored pieces of large messages. UploadBytes is the part of Bytes that belongs to
	// unfinished uploads.
	Pieces, UploadBytes uint64
	// Retained is the number of acknowledged messages that the mailbox retains; see [KeepSetting]. RetainedBytes is
	// their part of Bytes. Waiting includes them, because they need their keys.
	Retained, RetainedBytes uint64
	// Behind is the number of messages that wait for an earlier message with the same [OrderKey]. They count neither as
	// Ready nor as Parked. HeldKeys is the number of keys whose messages wait for a dead letter, and
	// [Client.ExplainMailbox] names them. A mailbox with [StrictOrderSetting] counts its waiting messages as Ready.
	Behind, HeldKeys uint64
	// OwnerKey is the identity key of the key record, for diagnosis. It is not verified, and is zero if there is no
	// record.
	OwnerKey [32]byte
	// RateTooLow means that messages may expire before the delivery rate lets them be delivered. Only
	// [Client.ShowMailbox] and [Client.SetMailbox] set it.
	RateTooLow bool
}

// EpochCount is the number of messages in a mailbox that are sealed to the key of one epoch.
type EpochCount struct {
	Epoch    uint32
	Messages uint64
}

func mailboxFrom(m *wire.MailboxInfo) Mailbox {
	b := Mailbox{
		Name: m.Name, ID: m.ID, Group: m.Group, Owner: m.Owner, Ready: m.Ready, Leased: m.Leased, Parked: m.Parked,
		Dead: m.Dead, Bytes: m.Bytes, NextSeq: m.NextSeq, RecordVersion: m.RecordVersion,
		Lease: time.Duration(m.LeaseMillis) * time.Millisecond, TTL: time.Duration(m.TTLMillis) * time.Millisecond,
		Created: transport.TimeOf(m.CreatedMillis), Oldest: transport.TimeOf(m.OldestMillis),
	}
	for _, w := range m.Waiting {
		b.Waiting = append(b.Waiting, EpochCount(w))
	}
	b.Settings = m.Settings()
	b.Expired, b.Dropped = m.Ended()
	b.OwnerKey = m.OwnerKey()
	b.RateTooLow = m.RateTooLow()
	b.DiskBytes = m.Disk()
	b.Pieces, b.UploadBytes = m.Pieces()
	b.Retained, b.RetainedBytes = m.Retained()
	order := m.Ordering()
	b.Behind, b.HeldKeys, b.Parked = order.Behind, order.HeldKeys, m.Parked-min(m.Parked, order.Behind)
	return b
}

// CreateOption is an option of [Client.CreateMailbox].
type CreateOption func(*createOptions)

type createOptions struct {
	noKeys   bool
	policy   envelope.Policy
	settings []Setting
}

// NoKeys creates a mailbox without keys. Sends to it fail until its owner receives from it for the first time. It
// has keys-last=30d, because there is no key record to extend.
func NoKeys() CreateOption { return func(o *createOptions) { o.noKeys = true } }

// Signed requires senders to sign every message. Without this option, anyone who has the mailbox's private keys could
// forge messages to the mailbox.
func Signed() CreateOption { return func(o *createOptions) { o.policy |= envelope.PolicySigned } }

// With applies settings to the new mailbox.
func With(settings ...Setting) CreateOption {
	return func(o *createOptions) { o.settings = append(o.settings, settings...) }
}

// CreateMailbox creates a mailbox that belongs to this client's principal. It stores the private keys in the key store
// and publishes the public keys for senders. The principal needs the manage permission for the name.
//
// CreateMailbox fails with [CodeExists] if the mailbox exists. [Client.EnsureMailboxes] is the idempotent alternative,
// and can create many mailboxes in one call.
func (c *Client) CreateMailbox(ctx context.Context, name string, opts ...CreateOption) (Mailbox, error) {
	o := createOptions{policy: envelope.PolicySealed}
	for _, option := range opts {
		if option != nil {
			option(&o)
		}
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var err error
	if o.noKeys {
		err = c.createWithoutKeys(ctx, name, o.settings)
	} else {
		_, err = c.EnsureMailboxes(ctx,
			MailboxSpec{Name: name, Policy: o.policy, Settings: o.settings, MustBeNew: true})
	}
	if err != nil {
		return Mailbox{}, err
	}
	return c.ShowMailbox(ctx, name)
}

// checkMayOwn returns an error if the client cannot have mailboxes with keys.
func (c *Client) checkMayOwn() error {
	switch {
	case c.identity() == nil:
		return errs.New(CodeConfig, nil, "creating a mailbox with keys requires an identity")
	case strings.Contains(c.Principal(), "/"): // The name of a service has no slash.
		// The operator would own the mailbox, but could never publish a key for it.
		e := errs.New(CodePermissionDenied, nil,
			"%s has no permission to publish keys: an operator cannot own a mailbox that receives messages",
			c.Principal())
		e.Hint = "The service that receives from a mailbox creates it, and so owns it. If it is new, first run: " +
			"sealmq service add NAME --owns MAILBOX --out SERVICE_FILE. Then run: sealmq --context SERVICE_FILE " +
			"mailbox create MAILBOX"
		return e
	}
	return nil
}

// createWithoutKeys creates a mailbox without keys, and then gives it its settings.
func (c *Client) createWithoutKeys(ctx context.Context, name string, settings []Setting) error {
	box, err := c.mailbox(name)
	if err != nil {
		return err
	}
	results, err := c.CreateMailboxes(ctx, []string{name})
	if err != nil {
		return err
	}
	created := results[0]
	if created.Err != nil || len(settings) == 0 {
		return created.Err
	}
	if err := box.keys.ChooseSettings(ctx, created.ID, settings); err != nil {
		return box.deleteIncomplete(ctx, created.ID, err)
	}
	return nil
}

// cleanUpWithin limits the time for deleting a mailbox that could not be completed.
const cleanUpWithin = 5 * time.Second

// Result is the result of one item of a request.
type Result struct {
	Name string // a mailbox name or a message handle
	Err  error  // nil if the request succeeded for this item

	// ID and Group are set if a mailbox was created.
	ID    [16]byte
	Group uint16
}

// CreateMailboxes creates many mailboxes without keys (see [NoKeys]) and returns one result per name, in the same
// order. Creation is slower while the nodes are busy with messages, so if ctx has no deadline, the call continues for
// as long as the nodes respond.
func (c *Client) CreateMailboxes(ctx context.Context, names []string) ([]Result, error) {
	results, err := c.createKeyless(ctx, names)
	if err != nil {
		return nil, err
	}
	var created []string
	for _, r := range results {
		if r.Err == nil {
			created = append(created, r.Name)
		}
	}
	c.keys.ForgetNames(created...)
	return results, nil
}

// createParallel is how many requests for new mailboxes are sent to one group at once.
const createParallel = 2

// createKeyless creates mailboxes without keys or settings, with a few requests at a time for each group.
func (c *Client) createKeyless(ctx context.Context, names []string) ([]Result, error) {
	ctx, answered, stop := pace.WhileAnswered(ctx)
	defer stop()
	if err := c.checkUsable(ctx); err != nil {
		return nil, err
	}
	if _, err := c.transport.Groups(ctx); err != nil {
		return nil, err
	}
	results := make([]Result, len(names))
	byGroup := map[uint16][]int{}
	for i, name := range names {
		results[i].Name = name
		if err := wire.CheckName(name); err != nil {
			results[i].Err = errs.BadName(name)
			continue
		}
		group, err := c.transport.GroupOf(ctx, wire.SlotOf(name))
		if err != nil {
			return nil, err
		}
		byGroup[group] = append(byGroup[group], i)
	}
	var all sync.WaitGroup
	for _, items := range byGroup {
		places := make(chan struct{}, createParallel)
		all.Go(func() {
			var chunks sync.WaitGroup
			for chunk := range slices.Chunk(items, wire.CreateItems/4) {
				places <- struct{}{}
				chunks.Go(func() {
					c.createChunk(ctx, chunk, results)
					answered()
					<-places
				})
			}
			chunks.Wait()
		})
	}
	all.Wait()
	return results, nil
}

// createChunk creates mailboxes of one group. It draws their ids only once: if an answer is lost, the next attempt
// finds the mailbox under the same id, and that counts as success.
func (c *Client) createChunk(ctx context.Context, items []int, results []Result) {
	var m wire.MailboxCreate
	for _, i := range items {
		item := wire.MailboxNew{Name: results[i].Name}
		rand.Read(item.ID[:])
		m.Items = append(m.Items, item)
	}
	created, err := requestInGroups(ctx, c, m.Items,
		func(item wire.MailboxNew) string { return item.Name }, func(r wire.MailboxCreated) wire.Code { return r.Code },
		func(slot uint16, items []wire.MailboxNew) ([]wire.MailboxCreated, error) {
			var reply wire.MailboxCreateReply
			err := c.callSlot(ctx, slot, &wire.MailboxCreate{Items: items}, &reply)
			return reply.Items, err
		})
	for n, i := range items {
		switch {
		case err != nil:
			results[i].Err = c.explainDenial(results[i].Name, wire.ActionManage, err)
		case created[n].Code != wire.CodeOK:
			results[i].Err = c.notCreatedError(results[i].Name, created[n].Code)
		default:
			results[i].ID, results[i].Group = m.Items[n].ID, c.transport.KnownGroup(wire.SlotOf(results[i].Name))
		}
	}
}

// requestInGroups makes a request for mailboxes of one group, and returns a result for each. If the cluster is restored
// with more groups meanwhile, the node refuses those outside the first one's group, and they get further requests.
func requestInGroups[Item, Reply any](ctx context.Context, c *Client, items []Item, name func(Item) string,
	code func(Reply) wire.Code, request func(slot uint16, items []Item) ([]Reply, error)) ([]Reply, error) {
	first := wire.SlotOf(name(items[0]))
	results, err := request(first, items)
	if err != nil {
		return nil, err
	} else if len(results) != len(items) {
		return nil, &Error{Code: CodeInternal, Outcome: Unknown,
			Detail: "the node returned the wrong number of results"}
	}
	var others []Item
	var places []int
	for i := 1; i < len(items) && err == nil; i++ {
		if code(results[i]) != wire.CodeBadRequest {
			continue
		}
		_, err = c.transport.Groups(ctx)
		if c.transport.KnownGroup(wire.SlotOf(name(items[i]))) != c.transport.KnownGroup(first) {
			others, places = append(others, items[i]), append(places, i)
		}
	}
	var later []Reply
	if len(others) > 0 && err == nil {
		later, err = requestInGroups(ctx, c, others, name, code, request)
	}
	if err != nil {
		return nil, errs.WithOutcome(errs.As(err), true) // The first request has had its effect.
	}
	for n, i := range places {
		results[i] = later[n]
	}
	return results, nil
}

// notCreatedError returns the error for a mailbox that was not created.
func (c *Client) notCreatedError(name string, code wire.Code) error {
	if code == wire.CodeExists {
		return errs.FromCode(code, 0, "a mailbox with this name already exists")
	}
	if code == wire.CodeFull {
		e := errs.FromCode(code, 0,
			"this principal has reached its mailbox quota, or the cluster has reached its mailbox limit")
		e.Hint = "Delete unused mailboxes, or ask an operator to raise limits.mailboxes or limits.share on every node"
		return e
	}
	return c.explainDenial(name, wire.ActionManage, errs.FromCode(code, 0, ""))
}

// ShowMailbox returns a mailbox's settings and message counts.
func (c *Client) ShowMailbox(ctx context.Context, name string) (Mailbox, error) {
	box, err := c.mailbox(name)
	if err != nil {
		return Mailbox{}, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var info wire.MailboxInfo
	if err := c.callSlot(ctx, box.slot, &wire.MailboxShow{Name: name}, &info); err != nil {
		return Mailbox{}, c.explainDenial(name, wire.ActionStat, err)
	}
	return mailboxFrom(&info), nil
}

// fetchMailboxPage returns up to limit mailboxes, and the name that the next page comes after, if there is one.
func (c *Client) fetchMailboxPage(ctx context.Context, prefix, after string, limit int,
) (all []Mailbox, next string, err error) {
	limit = min(max(limit, 1), wire.PageItems)
	return c.fetchMergedPage(ctx, prefix, after, limit, limit)
}

// fetchMergedPage asks each group for limit mailboxes, and returns up to keep of them.
func (c *Client) fetchMergedPage(ctx context.Context, prefix, after string, limit, keep int,
) (all []Mailbox, next string, err error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var pages []wire.MailboxListReply
	err = c.forEachGroup(ctx, func(group uint16) error {
		var reply wire.MailboxListReply
		m := &wire.MailboxList{Prefix: prefix, After: after, Limit: uint32(limit), Group: group}
		if err := c.callGroup(ctx, group, m, &reply); err != nil {
			return err
		}
		pages = append(pages, reply)
		return nil
	})
	if err != nil {
		return nil, "", err
	}
	all, next = mergePages(pages, keep)
	return all, next, nil
}

// mergePages makes one page of those of all groups. It ends where the first group has more to say: what other groups
// have behind that comes with the next page, or the names between would be skipped.
func mergePages(pages []wire.MailboxListReply, limit int) (all []Mailbox, next string) {
	for i := range pages {
		for n := range pages[i].Items {
			all = append(all, mailboxFrom(&pages[i].Items[n]))
		}
		if end := pages[i].Next; end != "" && (next == "" || end < next) {
			next = end
		}
	}
	slices.SortFunc(all, func(a, b Mailbox) int { return strings.Compare(a.Name, b.Name) })
	if next != "" {
		all = slices.DeleteFunc(all, func(m Mailbox) bool { return m.Name > next })
	}
	if len(all) > limit {
		all = all[:limit]
		next = all[limit-1].Name
	}
	return all, next
}

// forEachGroup calls do for every mail group, one after the other.
func (c *Client) forEachGroup(ctx context.Context, do func(group uint16) error) error {
	if err := c.checkUsable(ctx); err != nil {
		return err
	}
	groups, err := c.transport.Groups(ctx)
	if err != nil {
		return err
	}
	for group := transport.ControlGroup + 1; group < groups; group++ {
		if err := do(uint16(group)); err != nil {
			return err
		}
	}
	if now, err := c.transport.Groups(ctx); err != nil || now == groups {
		return err
	}
	return errs.Unreachable(errs.ErrRestored, "the cluster was restored with other groups during the call")
}

// DeleteMailbox deletes a mailbox and all its messages. The mailbox's private keys remain in the key store.
func (c *Client) DeleteMailbox(ctx context.Context, name string) error {
	box, err := c.mailbox(name)
	if err != nil {
		return err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	// Any right on the mailbox is enough to learn its id. Its key record is not checked, because nothing is sealed to
	// it here.
	var known wire.ResolveReply
	if err := c.callSlot(ctx, box.slot, &wire.Resolve{Name: name}, &known); err != nil {
		return c.explainDenial(name, wire.ActionManage, err)
	}
	err = c.callSlot(ctx, box.slot, &wire.MailboxDelete{Name: name, ID: known.ID}, &wire.Done{})
	box.markOutdated(wire.MailboxRef{Slot: box.slot, ID: known.ID})
	if err == nil || errs.WasDone(err, CodeNotFound) || errs.WasDone(err, CodeMailboxGone) {
		box.repin(false)
		c.renewer.Forget(name)
		c.keys.ForgetNames(name)
		return nil
	}
	return err
}

// OwnMailboxes returns the names of the mailboxes whose keys this client's identity has signed.
func (c *Client) OwnMailboxes(ctx context.Context) ([]string, error) {
	if err := c.checkUsable(ctx); err != nil {
		return nil, err
	}
	if c.identity() == nil {
		return nil, errs.New(CodeConfig, nil, "listing the client's own mailboxes requires an identity")
	}
	var names []string
	by := wire.KeyLookup{By: wire.LookupIdentityKey, IdentityKey: c.identity().PublicKey()}
	err := c.lookUpKeyRecords(ctx, by, 0, func(item *wire.KeyRecordItem) {
		// The key that nodes search by is only what the publisher has named.
		if signer := signerOf(item); signer != nil && c.self.IsSubjectOf(signer) {
			names = append(names, item.Name)
		}
	})
	slices.SortFunc(names, cmp.Compare[string])
	return names, err
}

// signerOf returns the identity that has signed an item's key record, or nil if the item has no valid record.
func signerOf(item *wire.KeyRecordItem) *envelope.Statement {
	r, err := envelope.ParseKeyRecord(item.Record)
	if err != nil || r.MailboxID != item.ID || r.Verify(r.NotAfter, item.Name) != nil {
		return nil
	}
	return r.Owner()
}

// lookUpKeyRecords calls found for every mailbox that m finds, group by group. A busy node throttles a long listing, so
// the timeout applies to each page. Zero stands for the default.
func (c *Client) lookUpKeyRecords(ctx context.Context, m wire.KeyLookup, timeout time.Duration,
	found func(*wire.KeyRecordItem),
) error {
	ctx, answered, stop := pace.WhileAnsweredWithin(ctx, timeout)
	defer stop()
	return c.forEachGroup(ctx, func(group uint16) error {
		m.Group, m.After, m.Limit = group, "", wire.PageItems
		for {
			var reply wire.KeyLookupReply
			if err := c.callGroup(ctx, group, &m, &reply); err != nil {
				return err
			}
			answered()
			for i := range reply.Items {
				found(&reply.Items[i])
			}
			m.After = reply.Next
			if m.After == "" {
				return nil
			}
		}
	})
}

// Collect reads an iterator, such as the result of [Client.Mailboxes], into a slice. It stops at the first error and
// returns only that error.
func Collect[T any](list iter.Seq2[T, error]) (all []T, _ error) {
	for item, err := range list {
		if err != nil {
			return nil, err
		}
		all = append(all, item)
	}
	return all, nil
}

// MailboxFilter selects the mailboxes that [Client.Mailboxes] lists. The zero value selects all mailboxes that the
// principal may see.
type MailboxFilter struct {
	Prefix  string // only names that start with this prefix
	After   string // only names that sort after this name
	Pattern string // only names that match this wildcard pattern; see [IsPattern]
}

// Mailboxes lists mailboxes in name order. Like all iterators in this package, it fetches one page at a time as the
// loop runs, and stops after yielding an error.
func (c *Client) Mailboxes(ctx context.Context, f MailboxFilter) iter.Seq2[Mailbox, error] {
	return transport.Paged(ctx, f.After, func(ctx context.Context, after string, limit int) ([]Mailbox, string, error) {
		if f.Pattern == "" {
			return c.fetchMergedPage(ctx, f.Prefix, after, limit, math.MaxInt) // What is dropped would be read again.
		}
		if wire.CheckPattern(f.Pattern) != nil {
			return nil, "", badPattern()
		}
		fixed := f.Pattern[:strings.IndexAny(f.Pattern+"*", "*>")]
		// If any name has both prefixes, the longer one sorts last.
		page, next, err := c.fetchMailboxPage(ctx, max(f.Prefix, fixed), after, limit)
		return slices.DeleteFunc(page, func(m Mailbox) bool {
			return !wire.Matches(f.Pattern, m.Name) || !strings.HasPrefix(m.Name, f.Prefix)
		}), next, err
	})
}

// ListMailboxes returns one page of mailboxes in name order. The page has up to limit mailboxes whose names start with
// prefix and sort after the name in after. To get the following page, pass next as after. next is empty on the last
// page.
func (c *Client) ListMailboxes(ctx context.Context, prefix, after string, limit int,
) (all []Mailbox, next string, err error) {
	return c.fetchMailboxPage(ctx, prefix, after, limit)
}
