package console

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/web/page"
)

func (c *Console) accessRoutes() []page.Route {
	list := func(path string, need right, show func(*visit) error, fields ...page.Field) page.Route {
		return c.get(path, need, func(v *visit) error {
			if err := v.needQuorum(); err != nil {
				return err
			}
			return show(v)
		}, append(fields, page.Number("skip"))...)
	}
	return []page.Route{
		list("/access", readAccess, showGrants, searchField("q")),
		list("/access/blocks", readAccess, showBlocks),
		list("/access/addresses", readAccess, showAddresses),
		list("/access/accounts", readAccounts, showAccounts, searchField("after")),
		list("/access/quotas", readAccess, showQuotas),
	}
}

// listView is one page of a list.
type listView[T any] struct {
	*visit
	Rows []T
	Skip int // of the next page, or 0
}

// listOf reads a list up to the end of the page that the visit asks for.
func listOf[T any](v *visit, all iter.Seq2[T, error]) (listView[T], error) {
	skip := min(v.Number("skip"), 1<<24)
	rows, _, err := ops.Page(all, int(skip)+pageSize+1)
	d := listView[T]{visit: v}
	d.Rows, d.Skip = cut(rows, skip, pageSize)
	return d, err
}

func showGrants(v *visit) error {
	filter := client.GrantFilter{Subject: strings.ReplaceAll(v.Get("q"), " ", "")}
	list, err := listOf(v, v.admin().Grants(v.ctx, filter))
	if err != nil {
		return err
	}
	// The nodes list grants by their ids, which mean nothing to a reader.
	slices.SortFunc(list.Rows, func(a, b client.Grant) int {
		return cmp.Or(cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Resource, b.Resource))
	})
	return v.show("grants", "Grants", struct {
		listView[client.Grant]
		Actions []string
	}{list, grantActions})
}

func showBlocks(v *visit) error {
	d, err := listOf(v, v.admin().Blocks(v.ctx))
	if err != nil {
		return err
	}
	return v.show("blocks", "Blocks", d)
}

func showAddresses(v *visit) error {
	rules, source, err := v.admin().AddressRules(v.ctx)
	if err != nil {
		return err
	}
	rows, skip := cut(rules, v.Number("skip"), pageSize)
	return v.show("addresses", "Address rules", struct {
		listView[admin.AddressRule]
		Source netip.Addr
	}{listView[admin.AddressRule]{v, rows, skip}, source})
}

func showAccounts(v *visit) error {
	rows, more, err := ops.Page(v.admin().Accounts(v.ctx, admin.AccountFilter{After: v.Get("after")}), pageSize)
	if err != nil {
		return err
	}
	d := struct {
		*visit
		Rows []admin.Account
		Next string
		Now  time.Time
	}{visit: v, Rows: rows, Now: time.Now()}
	if more {
		d.Next = rows[pageSize-1].Name
	}
	return v.show("accounts", "Accounts", d)
}

func showQuotas(v *visit) error {
	usage, byDefault, err := v.admin().Quotas(v.ctx, "")
	if err != nil {
		return err
	}
	rows, skip := cut(usage, v.Number("skip"), pageSize)
	return v.show("quotas", "Storage quotas", struct {
		listView[admin.Usage]
		Default uint64
	}{listView[admin.Usage]{v, rows, skip}, byDefault})
}
