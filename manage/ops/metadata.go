package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/internal/metadata"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

// ShowMetadata lists what the cluster holds about a principal.
func ShowMetadata(ctx context.Context, e Env, c *client.Client, name string) (api.Metadata, error) {
	found, err := readMetadata(ctx, e, c, admin.MetadataQuery{Principal: name})
	return api.Metadata{Kind: "Metadata", Name: name, Items: api.MetadataOf(found)}, err
}

// readMetadata asks the cluster what it holds about a principal, including the grants of others that mention it.
func readMetadata(ctx context.Context, e Env, c *client.Client, q admin.MetadataQuery) ([]admin.Metadata, error) {
	ctx, cancel := e.RequestContext(ctx)
	defer cancel()
	found, err := admin.New(c).Metadata(ctx, q)
	if err == nil {
		found, err = addMailboxGrants(ctx, c, q.Principal, found)
	}
	return found, fail.NeedsAdmin(c, fail.HintOn(client.CodeTimeout, err,
		"the nodes search all their rows, and do that slowly while messages flow: raise --timeout"))
}

// addMailboxGrants adds the grants of others that name one of a principal's mailboxes or contain its name, as far as
// the client may list them. No single group can find those.
func addMailboxGrants(ctx context.Context, c *client.Client, name string, found []admin.Metadata,
) ([]admin.Metadata, error) {
	at := func(kind string) int {
		return slices.IndexFunc(found, func(m admin.Metadata) bool { return m.Kind == kind })
	}
	var mailboxes []string
	if i := at(metadata.Mailboxes); i >= 0 {
		mailboxes = found[i].Details
	} else if !isService(name) {
		return found, nil
	}
	hasName := func(pattern string) bool { return strings.Contains("."+pattern+".", "."+name+".") }
	for g, err := range admin.New(c).Grants(ctx, admin.GrantFilter{}) {
		if err != nil {
			return nil, err
		}
		kind := metadata.PatternGrants
		switch _, own := slices.BinarySearch(mailboxes, g.Resource); {
		case g.Subject == name:
			continue
		case own:
			kind = metadata.Grants
		case !hasName(g.Resource) && !(hasName(g.Subject) && strings.ContainsAny(g.Subject, "*>")):
			continue
		}
		if at(kind) < 0 {
			found = append(found, admin.Metadata{Kind: kind})
		}
		m := &found[at(kind)]
		m.Count++
		m.Details = append(m.Details, fmt.Sprintf("%s: %s on %s, to %s", g.ID, strings.Join(g.Actions, ","), g.Resource,
			g.Subject))
	}
	return found, nil
}

// MetadataErasure erases the metadata of a principal. It takes each step only if the cluster still has what the step
// removes, so a repeat finishes an erasure that was interrupted.
type MetadataErasure struct {
	Env
	Client *client.Client
	Name   string
}

// Plan returns what [MetadataErasure.Run] would remove, and what would stay.
func (m *MetadataErasure) Plan(ctx context.Context) (api.MetadataErased, error) {
	if m.Name == m.Client.Principal() {
		return api.MetadataErased{}, fail.Usage("%s cannot erase itself: ask another operator", m.Name)
	}
	found, err := readMetadata(ctx, m.Env, m.Client, admin.MetadataQuery{Principal: m.Name})
	d := api.MetadataErasedOf(m.Name, found)
	d.DryRun, d.Blocked = true, m.needsBlock(found)
	return d, err
}

// hasKind reports whether the metadata includes an item of a kind.
func hasKind(found []admin.Metadata, kind string) bool {
	return slices.ContainsFunc(found, func(m admin.Metadata) bool { return m.Kind == kind })
}

// needsBlock reports whether the erasure adds a block. A person needs none, because no certificate outlasts the
// account.
func (m *MetadataErasure) needsBlock(found []admin.Metadata) bool {
	return len(found) > 0 && !strings.HasPrefix(m.Name, fail.PersonPrefix) &&
		(!hasKind(found, metadata.Block) || hasKind(found, metadata.Certificates))
}

// Run erases the metadata. plan is the result of [MetadataErasure.Plan].
func (m *MetadataErasure) Run(ctx context.Context, plan api.MetadataErased) (api.MetadataErased, error) {
	operator := admin.New(m.Client)
	// A service with the admin permission could take the first steps, but not the last ones.
	if isService(m.Client.Principal()) {
		return plan, &fail.Error{
			Exit: fail.ExitDenied, Code: string(client.CodePermissionDenied),
			Message: "only an operator can erase metadata", Hint: advice.AsOperator,
		}
	}
	// Access ends first. The principal could otherwise create more, and its certificate would work from any address.
	err := m.requestIfNeeded(ctx, plan.Blocked, func(ctx context.Context) error {
		_, _, err := operator.Block(ctx, m.Name)
		return err
	})
	for more := true; more && err == nil; {
		more, err = m.removeListed(ctx)
	}
	if err == nil {
		err = m.requestIfNeeded(ctx, len(plan.Removed) > 0 || plan.Blocked, func(ctx context.Context) error {
			return operator.ForgetCertificates(ctx, m.Name)
		})
	}
	if err != nil {
		if p := fail.Explain(err); p.Exit != fail.ExitDenied {
			err = fail.Advise(err, "the erasure is not complete: run the same command again")
		}
		return plan, err
	}
	left, err := readMetadata(ctx, m.Env, m.Client, admin.MetadataQuery{Principal: m.Name})
	plan.DryRun, plan.Stays = false, api.MetadataErasedOf(m.Name, left).Stays
	return plan, err
}

// requestIfNeeded calls do with the time limit for one request, if needed is true. It ignores the error that the item
// to remove is already gone.
func (m *MetadataErasure) requestIfNeeded(ctx context.Context, needed bool, do func(context.Context) error) error {
	if !needed {
		return nil
	}
	ctx, cancel := m.RequestContext(ctx)
	defer cancel()
	if err := do(ctx); !errors.Is(err, client.CodeNotFound) {
		return err
	}
	return nil
}

// removeListed lists the principal's account, grants, mailboxes, quota and address rule, and removes them. It reports
// whether there was anything, because a listing has only some of the grants and mailboxes if there are many.
func (m *MetadataErasure) removeListed(ctx context.Context) (some bool, _ error) {
	found, err := readMetadata(ctx, m.Env, m.Client, admin.MetadataQuery{Principal: m.Name, Brief: true})
	if err != nil {
		return false, err
	}
	operator := admin.New(m.Client)
	steps := []struct {
		kind string
		do   func(ctx context.Context, detail string) error
	}{
		{metadata.Account, func(ctx context.Context, _ string) error {
			return operator.RemoveAccount(ctx, strings.TrimPrefix(m.Name, fail.PersonPrefix))
		}},
		{metadata.Grants, func(ctx context.Context, detail string) error {
			text, _, _ := strings.Cut(detail, ":")
			id, err := admin.ParseGrantID(text)
			if err == nil {
				_, err = operator.RemoveGrant(ctx, id)
			}
			return err
		}},
		{metadata.Mailboxes, func(ctx context.Context, name string) error {
			_, err := operator.EraseMailbox(ctx, name)
			return err
		}},
		{metadata.Quota, func(ctx context.Context, _ string) error { return operator.SetQuota(ctx, m.Name, 0) }},
		{metadata.AddressRule, func(ctx context.Context, _ string) error {
			_, _, err := operator.RemoveAddresses(ctx, admin.AddressChange{Subject: m.Name})
			return err
		}},
	}
	for _, step := range steps {
		for _, item := range found {
			if item.Kind != step.kind {
				continue
			}
			m.Step("removing %s: %d", item.Kind, item.Count)
			if err := m.requestForEach(ctx, item.Details, step.do); err != nil {
				return false, err
			}
			some = true
		}
	}
	return some, nil
}

// requestForEach calls do for each detail, several at a time, because each request waits for all nodes.
func (m *MetadataErasure) requestForEach(ctx context.Context, details []string,
	do func(context.Context, string) error) error {
	const atOnce = 32
	for some := range slices.Chunk(details, atOnce) {
		failures := make([]error, len(some))
		var all sync.WaitGroup
		for i, detail := range some {
			all.Go(func() {
				failures[i] = m.requestIfNeeded(ctx, true, func(ctx context.Context) error { return do(ctx, detail) })
			})
		}
		all.Wait()
		if err := cmp.Or(failures...); err != nil {
			return err
		}
	}
	return nil
}

// isService reports whether a principal is a service. All other principals have their role as a prefix.
func isService(principal string) bool { return !strings.Contains(principal, "/") }
