package console

import (
	"context"
	"fmt"
	"iter"
	"net/netip"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/web/page"
)

func (c *Console) accessRoutes() []page.Route {
	list := func(path string, need right, show func(*visit) error, fields []page.Field) page.Route {
		return c.get(path, need, func(v *visit) error {
			if err := v.needQuorum(); err != nil {
				return err
			}
			return show(v)
		}, fields...)
	}
	return []page.Route{
		list("/access", readAccess, showGrants, grantList.fields()),
		list("/access/blocks", readAccess, showBlocks, blockList.fields()),
		list("/access/addresses", readAccess, showAddresses, addressList.fields()),
		list("/access/accounts", readAccounts, showAccounts, accountList.fields()),
		list("/access/quotas", readAccess, showQuotas, quotaList.fields()),
	}
}

var grantList = listSpec[admin.Grant]{
	matches: func(g *admin.Grant, s search) bool {
		return s.finds(g.Subject, g.Resource, strings.Join(g.Actions, ","))
	},
	columns: []column[admin.Grant]{
		ascending("name", func(g *admin.Grant) string { return g.Subject + " " + g.Resource }),
		ascending("on", func(g *admin.Grant) string { return g.Resource }),
	},
}

func showGrants(v *visit) error {
	list, err := grantList.read(v, &v.console.lists.grants, func(ctx context.Context) iter.Seq2[admin.Grant, error] {
		return v.admin().Grants(ctx, admin.GrantFilter{})
	})
	if err != nil {
		return err
	}
	return v.show("grants", "Grants", struct {
		listView[admin.Grant]
		Actions []string
	}{list, grantActions})
}

var blockList = listSpec[admin.Block]{
	matches: func(b *admin.Block, s search) bool { return s.finds(b.Principal, b.By) },
	columns: []column[admin.Block]{
		ascending("name", func(b *admin.Block) string { return b.Principal }),
		ascending("by", func(b *admin.Block) string { return b.By }),
		descending("time", func(b *admin.Block) int64 { return b.At.UnixMilli() }),
	},
}

func showBlocks(v *visit) error {
	d, err := blockList.read(v, &v.console.lists.blocks, v.admin().Blocks)
	if err != nil {
		return err
	}
	return v.show("blocks", "Blocks", d)
}

var addressList = listSpec[admin.AddressRule]{
	matches: func(r *admin.AddressRule, s search) bool { return s.finds(r.Subject, fmt.Sprint(r.Ranges)) },
	columns: []column[admin.AddressRule]{
		ascending("name", func(r *admin.AddressRule) string { return r.Subject }),
		descending("time", func(r *admin.AddressRule) int64 { return r.At.UnixMilli() }),
	},
}

func showAddresses(v *visit) error {
	rules, source, err := v.admin().AddressRules(v.ctx)
	if err != nil {
		return err
	}
	return v.show("addresses", "Address rules", struct {
		listView[admin.AddressRule]
		Source netip.Addr
	}{addressList.view(v, rules), source})
}

var accountList = listSpec[admin.Account]{
	matches: func(a *admin.Account, s search) bool {
		return s.finds(a.Name, string(a.Role)) || s == search("person/"+a.Name)
	},
	columns: []column[admin.Account]{
		ascending("name", func(a *admin.Account) string { return a.Name }),
		descending("time", func(a *admin.Account) int64 { return a.SignedIn.UnixMilli() }),
	},
}

func showAccounts(v *visit) error {
	all := func(ctx context.Context) iter.Seq2[admin.Account, error] {
		return v.admin().Accounts(ctx, admin.AccountFilter{})
	}
	list, err := accountList.read(v, &v.console.lists.accounts, all)
	if err != nil {
		return err
	}
	return v.show("accounts", "Accounts", struct {
		listView[admin.Account]
		Now time.Time
	}{list, time.Now()})
}

var quotaList = listSpec[admin.Usage]{
	matches: func(u *admin.Usage, s search) bool { return s.finds(u.Owner) },
	columns: []column[admin.Usage]{
		descending("size", func(u *admin.Usage) uint64 { return u.Bytes }),
		ascending("name", func(u *admin.Usage) string { return u.Owner }),
		descending("used", func(u *admin.Usage) float64 {
			if u.Quota == 0 {
				return -1
			}
			return float64(u.Bytes) / float64(u.Quota)
		}),
	},
}

func showQuotas(v *visit) error {
	usage, byDefault, err := v.admin().Quotas(v.ctx, "")
	if err != nil {
		return err
	}
	return v.show("quotas", "Storage quotas", struct {
		listView[admin.Usage]
		Default uint64
	}{quotaList.view(v, usage), byDefault})
}
