package console

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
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

	resourceField = page.Match("on", wire.NameBytes, `[A-Za-z0-9 ._*>/:@{}-]+`,
		"the name of a mailbox, a pattern with * or >, or "+wire.OwnName).Required()
)

var accessActions = []action{
	{"grant", administer, []page.Field{whoField, resourceField,
		page.Enum("may", grantActions...).Times(len(grantActions))}, to("/access"), planGrant},
	{"revoke", administer, []page.Field{whoField, page.Match("id", 16, `[0-9a-f]{16}`, "a grant's id").Required()},
		to("/access"), planRevoke},
	{"block", administer, onlyWho, to("/access/blocks"), planBlock},
	{"unblock", administer, onlyWho, to("/access/blocks"), planUnblock},
	{"add-addresses", operate, []page.Field{whoField,
		page.Match("ranges", 2048, `[0-9A-Fa-f.:/, ]+`, "a list of address ranges").Required()},
		to("/access/addresses"), planAddAddresses},
	{"remove-addresses", operate, onlyWho, to("/access/addresses"), planRemoveAddresses},
	{"invite", operate, []page.Field{whoField, roleField}, to("/access/accounts"), planInvite},
	{"set-role", operate, []page.Field{whoField, roleField}, to("/access/accounts"), planRole},
	{"reset-account", operate, onlyWho, to("/access/accounts"), planReset},
	{"remove-account", operate, onlyWho, to("/access/accounts"), planRemoveAccount},
	{"set-quota", operate, []page.Field{whoField, page.Match("size", 32, `[A-Za-z0-9. ]+`, "a size").Required()},
		to("/access/quotas"), planQuota},
	{"remove-quota", operate, onlyWho, to("/access/quotas"), planRemoveQuota},
}

func planGrant(v *visit) (*plan, error) {
	spec := admin.GrantSpec{
		Subject: v.Get("who"), Actions: strings.Join(v.Values["may"], ","), Resource: strings.TrimSpace(v.Get("on")),
	}
	if spec.Actions == "" {
		return nil, invalid("select at least one permission")
	}
	what := fmt.Sprintf("%s to %s on %s", spec.Actions, spec.Subject, spec.Resource)
	return &plan{Verb: "Grant", Object: what, Recent: true,
		Args: []string{"grant", "add", spec.Subject, spec.Actions, spec.Resource},
		run: func(ctx context.Context) (*notice, error) {
			v.access().WarnNoService(spec.Subject, v.namesakes(ctx, spec.Subject)...)
			_, err := v.access().AddGrant(ctx, spec)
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
		return &plan{Verb: "Revoke", Object: what, Destroy: true, Args: []string{"grant", "rm", g.ID.String()},
			Effects: []string{"This applies at once. Other grants, and the rights of an owner, stay."},
			run: func(ctx context.Context) (*notice, error) {
				err := v.access().RemoveGrant(ctx, g.ID)
				return done("Revoked "+what+".", err)
			}}, nil
	}
	return nil, fail.NotFound("", "the grant no longer exists")
}

func planBlock(v *visit) (*plan, error) {
	who := v.Get("who")
	p := &plan{Verb: "Block", Object: who, Destroy: true, Args: []string{"block", who}, Effects: []string{
		"Its connections are closed, its leased messages return, and its certificates are refused. Its mailboxes stay.",
	}}
	if who == v.Name {
		p.Effects = append(p.Effects, "This is you. Only another operator can undo it.")
	}
	asking, cancel := context.WithTimeout(v.ctx, 2*lookUpWithin)
	defer cancel()
	b := v.access().PlanBlock(asking, who)
	if b.MeansPerson() {
		return nil, invalid("no service is called %s. To block the person, enter person/%[1]s", who)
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

func planUnblock(v *visit) (*plan, error) {
	who := v.Get("who")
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
	change, err := ops.ParseAddressChange(who, texts)
	if err != nil {
		return nil, err
	}
	return &plan{Verb: "Allow", Object: who + " to connect from " + strings.Join(texts, ", "), Destroy: true,
		Args:    append([]string{"address", "add", who}, texts...),
		Effects: []string{"If the name has no rule yet, all other addresses are shut out at once."},
		run: func(ctx context.Context) (*notice, error) {
			all, err := v.access().AddAddresses(ctx, change)
			return done(who+" can connect only from "+ingress.Ranges(all).String()+".", err)
		}}, nil
}

func planRemoveAddresses(v *visit) (*plan, error) {
	who := v.Get("who")
	return &plan{Verb: "Remove", Object: "the address rule of " + who, Destroy: true,
		Args:    []string{"address", "rm", who, "--all"},
		Effects: []string{"It can then connect from anywhere, unless another rule matches it."},
		run: func(ctx context.Context) (*notice, error) {
			_, err := v.access().RemoveAddresses(ctx, admin.AddressChange{Subject: who})
			return done("Removed the address rule of "+who+".", err)
		}}, nil
}

func invited(who string, i admin.Invitation, err error) (*notice, error) {
	if err != nil {
		return nil, err
	}
	n := &notice{Text: "Give this invitation to " + who + ".", Secrets: i.Links,
		Hint: "It is a secret, and is not shown again. It works once, within a day."}
	if len(i.Links) == 0 {
		n.Secrets = []string{i.Code}
		n.Hint += " No sealmq-web has run yet. The link will be its URL, followed by /invite# and this code."
	}
	return n, nil
}

func planInvite(v *visit) (*plan, error) {
	who, role := ops.AccountName(v.Get("who")), v.Get("role")
	return &plan{Verb: "Invite", Object: who + " as " + role, Recent: true,
		Args: []string{"account", "add", who, "--role", role},
		run: func(ctx context.Context) (*notice, error) {
			i, err := v.access().AddAccount(ctx, who, admin.Role(role))
			return invited(who, i, err)
		}}, nil
}

func planRole(v *visit) (*plan, error) {
	who, role := ops.AccountName(v.Get("who")), v.Get("role")
	return &plan{Verb: "Change", Object: "the role of " + who + " to " + role, Asks: true, Recent: true,
		Args: []string{"account", "set", who, "--role", role}, Effects: []string{"This applies at once."},
		run: func(ctx context.Context) (*notice, error) {
			return done("The role of "+who+" is now "+role+".", v.access().SetRole(ctx, who, admin.Role(role)))
		}}, nil
}

func planReset(v *visit) (*plan, error) {
	who := ops.AccountName(v.Get("who"))
	if v.Name == "person/"+who {
		return nil, invalid("a reset of your own account would sign you out before you see the new invitation. " +
			"Ask another operator")
	}
	return &plan{Verb: "Reset", Object: "the account of " + who, Destroy: true,
		Args:    []string{"account", "reset", who, "--yes"},
		Effects: []string{"This deletes the person's credentials and ends their sign-ins. You get a new invitation."},
		run: func(ctx context.Context) (*notice, error) {
			i, err := v.access().ResetAccount(ctx, who)
			return invited(who, i, err)
		}}, nil
}

func planRemoveAccount(v *visit) (*plan, error) {
	who := ops.AccountName(v.Get("who"))
	return &plan{Verb: "Remove", Object: "the account of " + who, Destroy: true, Args: []string{"account", "rm", who},
		Effects: []string{"The person is signed out everywhere. Their events stay in the audit log."},
		run: func(ctx context.Context) (*notice, error) {
			return done("Removed the account of "+who+".", v.access().RemoveAccount(ctx, who))
		}}, nil
}

func planQuota(v *visit) (*plan, error) {
	who, text := v.Get("who"), strings.ReplaceAll(v.Get("size"), " ", "")
	size, err := ops.ParseQuota(text)
	if err != nil {
		return nil, err
	}
	p := &plan{Verb: "Set", Object: "the quota of " + who + " to " + text, Args: []string{"quota", "set", who, text},
		run: func(ctx context.Context) (*notice, error) {
			return done("The quota of "+who+" is now "+text+".", v.access().SetQuota(ctx, who, size))
		}}
	if warning := v.access().QuotaWarning(v.ctx, who, size); warning != "" {
		p.Asks, p.Effects = true, []string{warning + "."}
	}
	return p, nil
}

func planRemoveQuota(v *visit) (*plan, error) {
	who := v.Get("who")
	return &plan{Verb: "Remove", Object: "the quota of " + who, Asks: true, Args: []string{"quota", "rm", who},
		Effects: []string{"An owner without a quota has the default quota, if there is one."},
		run: func(ctx context.Context) (*notice, error) {
			return done("Removed the quota of "+who+".", v.admin().SetQuota(ctx, who, 0))
		}}, nil
}
