package ops

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/ingress"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

// Access changes who may do what. The command line and the console both use it, so they give the same warnings.
type Access struct {
	Client *client.Client
	Say    func(format string, args ...any) // reports something that the user should know
	Alert  func(text string)                // is like Say, even if the user has asked for quiet
	Leave  func(part error)                 // reports a part of the job that is not done; part may be nil

	// Issued returns when the newest certificate of each principal was issued, as far as local files tell.
	Issued func() map[string]time.Time
}

// sayLate names the nodes that have not confirmed a change, and says what follows from that.
func (a Access) sayLate(late []string, consequence string) {
	if len(late) > 0 {
		a.Say("%s did not respond, and %s", strings.Join(late, ", "), consequence)
	}
}

// AddGrant makes sure that a grant exists.
func (a Access) AddGrant(ctx context.Context, spec admin.GrantSpec) (admin.Grant, error) {
	g, late, err := admin.New(a.Client).EnsureGrant(ctx, spec)
	a.sayLate(late, "may not have applied the grant yet")
	return g, err
}

// RemoveGrant revokes a grant.
func (a Access) RemoveGrant(ctx context.Context, id admin.GrantID) error {
	late, err := admin.New(a.Client).RemoveGrant(ctx, id)
	a.sayLate(late, "will not serve clients until the removal is applied there")
	return fail.HintOn(client.CodeNotFound, err, "sealmq grant ls lists the grants with their ids")
}

// WarnNoService warns if the subject of a grant is known only in roles that grants do nothing for. A service elsewhere
// may have the same name, so this is no error.
func (a Access) WarnNoService(subject string, known ...string) {
	i := slices.IndexFunc(known, func(name string) bool { return path.Base(name) == subject })
	if i >= 0 && !slices.Contains(known, subject) {
		a.Say("this grant applies to a service named %s and has no effect on %s. Add a service with: sealmq service "+
			"add NAME --out FILE", subject, known[i])
	}
}

// ParseAddressChange reads a name and its ranges.
func ParseAddressChange(subject string, texts []string) (admin.AddressChange, error) {
	change := admin.AddressChange{Subject: subject}
	if _, err := ingress.ParseRanges(subject); err == nil {
		return change, fail.Usage("%q is not a name: put the service or operator before the ranges", subject)
	}
	for _, text := range texts {
		ranges, err := ingress.ParseRanges(text)
		if err != nil {
			return change, fail.Usage("%v", err)
		}
		if len(ranges) == 0 {
			return change, fail.Usage("an argument is empty: name a range such as 10.2.0.0/16")
		}
		change.Ranges = append(change.Ranges, ranges...)
	}
	return change, nil
}

const appliesLater = "will apply the change on catching up"

// AddAddresses adds ranges to an address rule, and returns all ranges of the rule.
func (a Access) AddAddresses(ctx context.Context, change admin.AddressChange) ([]netip.Prefix, error) {
	ranges, late, err := admin.New(a.Client).AddAddresses(ctx, change)
	if err != nil {
		return nil, fail.NeedsAdmin(a.Client, err)
	}
	if !change.Force { // The client may have locked itself out.
		a.Leave(a.CheckKnown(ctx, change.Subject, "remove this rule with sealmq address rm NAME --all"))
		a.sayOtherRules(ctx, change.Subject)
	}
	a.sayLate(late, appliesLater)
	return ranges, nil
}

// RemoveAddresses removes ranges from an address rule, or the whole rule. It returns the ranges that are left.
func (a Access) RemoveAddresses(ctx context.Context, change admin.AddressChange) ([]netip.Prefix, error) {
	ranges, late, err := admin.New(a.Client).RemoveAddresses(ctx, change)
	a.sayLate(late, appliesLater)
	if len(change.Ranges) == 0 && a.wasRemovedBefore(ctx, change.Subject, err) {
		return nil, nil
	}
	return ranges, fail.NeedsAdmin(a.Client, fail.HintOn(client.CodeNotFound, err, "sealmq address ls lists the rules"))
}

// sayOtherRules names the other rules that a subject must satisfy, because together they may allow no address at all.
func (a Access) sayOtherRules(ctx context.Context, subject string) {
	rules, _, _ := admin.New(a.Client).AddressRules(ctx)
	for _, r := range rules {
		if r.Subject != subject && r.Covers(subject) {
			a.Say("the rule of %s also applies, so the address must be in one of %v too", r.Subject, r.Ranges)
		}
	}
}

// CheckKnown returns an [UnknownName] if nobody has a name, because a mistyped one would seem to be restricted. A
// pattern may be meant for later services, so one that matches nobody is only a warning. undo says how to take the
// change back.
func (a Access) CheckKnown(ctx context.Context, subject, undo string) error {
	names, err := a.listPrincipals(ctx)
	isKnown := isUsualPrincipal(subject) || slices.ContainsFunc(names, admin.AddressRule{Subject: subject}.Covers)
	if err != nil || isKnown {
		return nil
	}
	message := subject + " matches no name that has a grant, mailbox, connection or certificate here" +
		fail.DidYouMean(NearPrincipals(subject, names))
	if client.IsPattern(subject) {
		a.Say("warning: %s", message)
		return nil
	}
	return NewUnknownName(message, undo)
}

// listPrincipals returns the names that the cluster or this machine knows.
func (a Access) listPrincipals(ctx context.Context) ([]string, error) {
	known, err := admin.New(a.Client).Principals(ctx, "")
	if err != nil {
		return nil, err
	}
	return slices.AppendSeq(slices.Collect(maps.Keys(a.Issued())), maps.Keys(known.ByName)), nil
}

// wasRemovedBefore reports whether the error of a removal only says that a known name has nothing to remove. Repeating
// the removal then succeeds, and a mistyped name does not.
func (a Access) wasRemovedBefore(ctx context.Context, subject string, err error) bool {
	if !errors.Is(err, client.CodeNotFound) {
		return false
	}
	names, _ := a.listPrincipals(ctx)
	return slices.Contains(names, subject) || isUsualPrincipal(subject)
}

// ParseQuota reads the size of a storage quota. It returns 0 for none.
func ParseQuota(text string) (uint64, error) {
	if parse.IsNoLimit(text) {
		return 0, nil
	}
	bytes, err := parse.Size(text)
	if err != nil {
		return 0, fail.Usage("%v. To remove a quota, run: sealmq quota rm NAME", err)
	}
	return uint64(bytes), nil
}

// SetQuota sets the storage quota of an owner, or none if bytes is 0. It can be repeated with either.
func (a Access) SetQuota(ctx context.Context, owner string, bytes uint64) error {
	err := admin.New(a.Client).SetQuota(ctx, owner, bytes)
	hadNone := bytes == 0 && errors.Is(err, client.CodeNotFound)
	if hadNone {
		a.Say("%s had no quota", owner)
	} else if err != nil {
		return fail.NeedsAdmin(a.Client, err)
	}
	if owner == admin.EveryOwner {
		return nil
	}
	if bytes == 0 {
		a.Say("an owner without a quota of its own has the default quota, if one is set")
	}
	if bytes > 0 || hadNone {
		a.Leave(a.CheckKnown(ctx, owner, UndoQuota))
	}
	return nil
}

// UndoQuota says how to take back the quota of a mistyped name.
const UndoQuota = "remove any quota of this one with sealmq quota rm NAME"

// RemoveQuota removes the storage quota of an owner. It fails only for a name that neither has one nor is known.
func (a Access) RemoveQuota(ctx context.Context, owner string) error {
	err := admin.New(a.Client).SetQuota(ctx, owner, 0)
	if owner == admin.EveryOwner && errors.Is(err, client.CodeNotFound) || a.wasRemovedBefore(ctx, owner, err) {
		a.Say("%s had no quota", owner)
		return nil
	}
	return fail.NeedsAdmin(a.Client, fail.HintOn(client.CodeNotFound, err, "sealmq quota ls lists the quotas"))
}

// QuotaWarning returns a warning if a quota is reached as soon as it is set, and otherwise "".
func (a Access) QuotaWarning(ctx context.Context, owner string, bytes uint64) string {
	owners, _, _ := admin.New(a.Client).Quotas(ctx, strings.TrimSuffix(owner, admin.EveryOwner))
	for _, u := range owners {
		if applies := u.Owner == owner || u.Default || u.Quota == 0; applies && bytes > 0 && u.Bytes >= bytes {
			return u.Owner + " already has that much, so sends to it will be refused"
		}
	}
	return ""
}

// AccountName returns the name of an account, which may be typed as its principal.
func AccountName(typed string) string { return strings.TrimPrefix(typed, fail.PersonPrefix) }

// AddAccount creates an account, and returns its invitation.
func (a Access) AddAccount(ctx context.Context, name string, role admin.Role) (admin.Invitation, error) {
	i, err := admin.New(a.Client).AddAccount(ctx, name, role)
	if err != nil {
		err = fail.HintOn(client.CodeExists, err, "to delete its credentials and get a new invitation, run: sealmq "+
			"account reset %s", name)
		return i, fail.NeedsAdmin(a.Client, err)
	}
	for account, err := range admin.New(a.Client).Accounts(ctx, admin.AccountFilter{Name: name}) {
		if err == nil && account.Blocked {
			a.Leave(fail.Unfinished("to let it sign in, run: sealmq unblock person/"+name,
				"the account is created, but this name is blocked"))
		}
	}
	return i, nil
}

// NearPrincipals returns the principals that may have been meant: the same name in another role, or else similar ones.
func NearPrincipals(typed string, names []string) (near []string) {
	names = slices.DeleteFunc(names, func(name string) bool {
		return name == typed || strings.HasPrefix(name, "node/")
	})
	slices.Sort(names)
	names = slices.Compact(names)
	byID := map[string][]string{}
	for _, name := range names {
		byID[path.Base(name)] = append(byID[path.Base(name)], name)
	}
	if same := byID[path.Base(typed)]; same != nil {
		return same
	}
	for _, id := range fail.Nearest(path.Base(typed), slices.Sorted(maps.Keys(byID))) {
		near = append(near, byID[id]...)
	}
	return near
}
