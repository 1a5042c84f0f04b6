package console

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/ingress"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/wire"
)

// lookUpWithin limits the questions that only serve a warning.
const lookUpWithin = 3 * time.Second

var grantActions = []string{"send", "receive", "ack", "peek", "stat", "manage", "keys", "admin"}

// principalField returns a field for a principal or a pattern of principals.
func principalField(name string) page.Field {
	return page.Field{Name: name, Max: wire.NameBytes, Expected: "a name without spaces",
		Valid: func(s string) bool { return wire.CheckPrincipal(s) == nil }}
}

var (
	whoField  = principalField("who").Required()
	roleField = page.Enum("role", string(admin.Operator), string(admin.Viewer)).Required()
	onlyWho   = []page.Field{whoField}
	typedWho  = whoField.Typed()

	resourceField = page.Match("on", wire.NameBytes, `[A-Za-z0-9 ._*>/:@{}-]+`,
		"one name of a mailbox, one pattern with * or >, or "+wire.OwnName).Required().Typed()
)

var accessActions = []action{
	{"grant", administer, []page.Field{typedWho, resourceField,
		page.Enum("may", grantActions...).Times(len(grantActions))}, to("/access"), planGrant},
	{"revoke", administer, []page.Field{whoField, page.Match("id", 16, `[0-9a-f]{16}`, "a grant's id").Required()},
		to("/access"), planRevoke},
	{"block", administer, []page.Field{typedWho}, to("/access/blocks"), planBlock},
	{"unblock", administer, onlyWho, to("/access/blocks"), planUnblock},
	{"add-addresses", operate, []page.Field{typedWho,
		page.Match("ranges", 2048, `[0-9A-Fa-f.:/, ]+`, "a list of address ranges").Required().Typed()},
		to("/access/addresses"), planAddAddresses},
	{"remove-addresses", operate, onlyWho, to("/access/addresses"), planRemoveAddresses},
	{"invite", operate, []page.Field{typedWho, roleField}, to("/access/accounts"), planInvite},
	{"set-role", operate, []page.Field{whoField, roleField}, to("/access/accounts"), planRole},
	{"reset-account", operate, onlyWho, to("/access/accounts"), planReset},
	{"remove-account", operate, onlyWho, to("/access/accounts"), planRemoveAccount},
	{"set-quota", operate, []page.Field{typedWho,
		page.Match("size", 32, `[A-Za-z0-9. ]+`, "a size").Required().Typed()}, to("/access/quotas"), planQuota},
	{"remove-quota", operate, onlyWho, to("/access/quotas"), planRemoveQuota},
}

func planGrant(v *visit) (*plan, error) {
	spec := admin.GrantSpec{
		Subject: v.Get("who"), Actions: strings.Join(v.Values["may"], ","), Resource: strings.TrimSpace(v.Get("on")),
	}
	if spec.Actions == "" {
		return nil, mistake("may", "Select at least one permission.")
	}
	if spec.Resource != wire.OwnName && wire.CheckPattern(spec.Resource) != nil {
		return nil, mistake("on", "Enter one name or pattern: parts of a-z, 0-9, - and _, separated by dots. "+
			"* stands for one part, and a final > for all the rest.")
	}
	what := fmt.Sprintf("%s to %s on %s", spec.Actions, spec.Subject, spec.Resource)
	return &plan{Verb: "Grant", Object: what, Recent: true,
		Args: []string{"grant", "add", spec.Subject, spec.Actions, spec.Resource},
		run: func(ctx context.Context) (*notice, error) {
			v.access().WarnNoService(spec.Subject, v.namesakes(ctx, spec.Subject)...)
			before, err := client.Collect(v.admin().Grants(ctx, admin.GrantFilter{Subject: spec.Subject}))
			if err != nil {
				return nil, err
			}
			g, err := v.access().AddGrant(ctx, spec)
			if errors.Is(err, client.CodeBadRequest) {
				return nil, blame("who", err)
			} else if err == nil && slices.ContainsFunc(before, func(old admin.Grant) bool { return old.ID == g.ID }) {
				return nil, unchanged("This grant exists already.")
			}
			n, err := done("Granted "+what+".", err)
			if actions, _ := wire.ParseActions(spec.Actions); err == nil && org.CreatesMailboxes(actions) {
				n.Hint = "To sign the ownership, run this where the organisation's key is: " +
					ops.TitleCommand(spec.Subject, spec.Resource)
			}
			return n, err
		}}, nil
}

// namesakes returns the principals of any role that have a name, as far as the nodes tell in a short time.
func (v *visit) namesakes(ctx context.Context, name string) (all []string) {
	ctx, cancel := context.WithTimeout(ctx, lookUpWithin)
	defer cancel()
	for _, prefix := range []string{"", fail.PersonPrefix, fail.OperatorPrefix, fail.ViewerPrefix} {
		known, err := v.admin().Principals(ctx, prefix+name)
		if err != nil {
			break
		}
		if p := known.ByName[prefix+name]; p != nil && (prefix != "" || len(p.Certificates) > 0) {
			all = append(all, prefix+name)
		}
	}
	return all
}

func planRevoke(v *visit) (*plan, error) {
	for g, err := range v.admin().Grants(v.ctx, admin.GrantFilter{Subject: v.Get("who")}) {
		if err != nil {
			return nil, err
		} else if g.ID.String() != v.Get("id") {
			continue
		}
		what := fmt.Sprintf("%s from %s on %s", strings.Join(g.Actions, ","), g.Subject, g.Resource)
		p := &plan{Verb: "Revoke", Object: what, Destroy: true, Args: []string{"grant", "rm", g.ID.String()},
			Effects: []string{"This applies at once. Other grants, and the rights of an owner, stay."},
			run: func(ctx context.Context) (*notice, error) {
				err := v.access().RemoveGrant(ctx, g.ID)
				return done("Revoked "+what+".", err)
			}}
		if v.Role == administrator && wire.Matches(g.Subject, v.Name) && slices.Contains(g.Actions, "admin") {
			p.Danger = "This grant is yours. Unless you have another with admin, only an operator can undo this."
		}
		return p, nil
	}
	return nil, unchanged("This grant has been revoked already.")
}

func planBlock(v *visit) (*plan, error) {
	who := v.Get("who")
	if err := pki.CheckPrincipal(who); err != nil {
		return nil, mistake("who", "Enter a service, person/NAME, operator/NAME or issuer/NAME. The name %v.", err)
	}
	p := &plan{Verb: "Block", Object: who, Destroy: true, Args: []string{"block", who}, Effects: []string{
		"Its connections are closed, its leased messages return, and its certificates are refused. Its mailboxes stay.",
	}}
	if err := v.warnOfOwnBlock(p, who); err != nil {
		return nil, err
	}
	asking, cancel := context.WithTimeout(v.ctx, 2*lookUpWithin)
	defer cancel()
	b := v.access().PlanBlock(asking, who)
	// A person's block covers all certificates. Any other block is extended to those that were issued since.
	if blocked, _ := v.isBlocked(who); blocked && strings.HasPrefix(who, fail.PersonPrefix) {
		return nil, unchanged("%s is blocked already.", who)
	} else if blocked {
		p.Effects = append(p.Effects, "It is blocked already. This extends the block to its newer certificates.")
	}
	if b.MeansPerson() {
		return nil, mistake("who", "No service is called %s. To block the person, enter person/%[1]s.", who)
	}
	if b.IsUnknown() {
		p.Args = append(p.Args, "--yes")
		p.Effects = append(p.Effects, "The cluster knows no grant, mailbox, connection or certificate of this name. "+
			"Check it for a typing error. People are person/NAME, and operators are operator/NAME.")
	}
	p.run = func(ctx context.Context) (*notice, error) {
		d, err := b.Run(ctx)
		if err != nil {
			return nil, err
		}
		return done("Blocked "+who+".", b.CheckComplete(d))
	}
	return p, nil
}

// isBlocked looks a name up among the blocks. known is false if the nodes have not told in a short time.
func (v *visit) isBlocked(who string) (blocked, known bool) {
	ctx, cancel := context.WithTimeout(v.ctx, lookUpWithin)
	defer cancel()
	for b, err := range v.admin().Blocks(ctx) {
		if err != nil || b.Principal == who {
			return err == nil, err == nil
		}
	}
	return false, true
}

func planUnblock(v *visit) (*plan, error) {
	who := v.Get("who")
	if blocked, known := v.isBlocked(who); known && !blocked {
		return nil, unchanged("%s is not blocked.", who)
	}
	afterTheft := v.Command("renew", "--new-keys", who)
	if name, isPerson := strings.CutPrefix(who, fail.PersonPrefix); isPerson {
		afterTheft = v.Command("account", "reset", name)
	}
	return &plan{Verb: "Unblock", Object: who, Asks: true, Recent: true, Args: []string{"unblock", who},
		Effects: []string{"All its certificates work again, also a stolen one. After a theft, run: " + afterTheft},
		run: func(ctx context.Context) (*notice, error) {
			err := v.access().Unblock(ctx, who)
			return done("Unblocked "+who+".", err)
		}}, nil
}

func planAddAddresses(v *visit) (*plan, error) {
	who, texts := v.Get("who"), strings.Fields(strings.ReplaceAll(v.Get("ranges"), ",", " "))
	if _, err := ops.ParseAddressChange(who, nil); err != nil {
		return nil, mistake("who", "This is not a name. Addresses belong into the field below.")
	}
	change, err := ops.ParseAddressChange(who, texts)
	if err != nil {
		return nil, blame("ranges", err)
	} else if len(texts) == 0 {
		return nil, mistake("ranges", "Enter a range, such as 10.2.0.0/16.")
	}
	before, err := v.findRanges(who)
	if err != nil {
		return nil, err
	}
	p := &plan{Verb: "Allow", Object: who + " to connect from " + strings.Join(texts, ", "), Destroy: true,
		Args:    append([]string{"address", "add", who}, texts...),
		Effects: []string{"If the name has no rule yet, all other addresses are shut out at once."},
		run: func(ctx context.Context) (*notice, error) {
			all, err := v.access().AddAddresses(ctx, change)
			switch {
			case errors.Is(err, client.CodeBadRequest):
				return nil, blame("who", err)
			case errors.Is(err, client.CodePreconditionFailed):
				return nil, blame("ranges", err)
			case err == nil && slices.Equal(all, before):
				return nil, unchanged("The rule of %s has these ranges already.", who)
			}
			return done(who+" can connect only from "+ingress.Ranges(all).String()+".", err)
		}}
	if before == nil && v.dependsOn(who) {
		p.Danger = "You have signed in through " + who + ". Unless its host is in these ranges, " +
			"nobody can sign in there."
	}
	return p, nil
}

// findRanges returns the ranges of a name's own address rule, or nil if it has none.
func (v *visit) findRanges(who string) ([]netip.Prefix, error) {
	rules, _, err := v.admin().AddressRules(v.ctx)
	if i := slices.IndexFunc(rules, func(r admin.AddressRule) bool { return r.Subject == who }); i >= 0 {
		return rules[i].Ranges, nil
	}
	return nil, err
}

func planRemoveAddresses(v *visit) (*plan, error) {
	who := v.Get("who")
	if ranges, err := v.findRanges(who); err != nil {
		return nil, err
	} else if ranges == nil {
		return nil, unchanged("%s has no address rule.", who)
	}
	return &plan{Verb: "Remove", Object: "the address rule of " + who, Destroy: true,
		Args:    []string{"address", "rm", who, "--all"},
		Effects: []string{"It can then connect from anywhere, unless another rule matches it."},
		run: func(ctx context.Context) (*notice, error) {
			_, err := v.access().RemoveAddresses(ctx, admin.AddressChange{Subject: who})
			return done("Removed the address rule of "+who+".", err)
		}}, nil
}

func planQuota(v *visit) (*plan, error) {
	who, text := v.Get("who"), strings.ReplaceAll(v.Get("size"), " ", "")
	size, err := ops.ParseQuota(text)
	if err != nil {
		return nil, blame("size", err)
	}
	if before, err := v.findQuota(who); errors.Is(err, client.CodeBadRequest) {
		return nil, blame("who", err)
	} else if err != nil {
		return nil, err
	} else if before == size {
		return nil, unchanged("The quota of %s is %s already.", who, text)
	}
	p := &plan{Verb: "Set", Object: "the quota of " + who + " to " + text, Args: []string{"quota", "set", who, text},
		run: func(ctx context.Context) (*notice, error) {
			err := v.access().SetQuota(ctx, who, size)
			if errors.Is(err, client.CodeBadRequest) {
				return nil, blame("who", err)
			}
			return done("The quota of "+who+" is now "+text+".", err)
		}}
	if warning := v.access().QuotaWarning(v.ctx, who, size); warning != "" {
		p.Asks, p.Effects = true, []string{warning + "."}
	}
	return p, nil
}

// findQuota returns an owner's own quota, or 0.
func (v *visit) findQuota(owner string) (uint64, error) {
	usage, byDefault, err := v.admin().Quotas(v.ctx, strings.TrimSuffix(owner, admin.EveryOwner))
	if owner == admin.EveryOwner {
		return byDefault, err
	}
	if i := slices.IndexFunc(usage, func(u admin.Usage) bool { return u.Owner == owner && !u.Default }); i >= 0 {
		return usage[i].Quota, nil
	}
	return 0, err
}

func planRemoveQuota(v *visit) (*plan, error) {
	who := v.Get("who")
	if quota, err := v.findQuota(who); err != nil {
		return nil, err
	} else if quota == 0 {
		return nil, unchanged("%s has no quota of its own.", who)
	}
	return &plan{Verb: "Remove", Object: "the quota of " + who, Asks: true, Args: []string{"quota", "rm", who},
		Effects: []string{"An owner without a quota has the default quota, if there is one."},
		run: func(ctx context.Context) (*notice, error) {
			return done("Removed the quota of "+who+".", v.admin().SetQuota(ctx, who, 0))
		}}, nil
}
