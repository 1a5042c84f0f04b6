package console

import (
	"context"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/web/page"
)

var connectionList = listSpec[api.Connection]{
	matches: func(c *api.Connection, s search) bool {
		return s.finds(c.Name, c.Instance, c.Address, c.Client, c.ID) || s.finds(c.ReceivesFrom...)
	},
	columns: []column[api.Connection]{
		ascending("name", func(c *api.Connection) string { return c.Name }),
		ascending("instance", func(c *api.Connection) string { return c.Instance }),
		ascending("client", func(c *api.Connection) string { return c.Client }),
		descending("age", func(c *api.Connection) int64 { return c.AgeMS }),
		descending("subscriptions", func(c *api.Connection) uint64 { return c.Subscriptions }),
		descending("leases", func(c *api.Connection) uint64 { return c.Leases }),
	},
}

var closeConnection = action{
	name: "close-connection", need: administer, home: to("/connections"), plan: planCloseConnection,
	fields: []page.Field{whoField, page.Match("id", 96, `[!-~]+/[0-9a-f]+`, "a connection's id").Required()},
}

func (c *Console) connectionRoutes() []page.Route {
	fields := append(connectionList.fields(), nameField("mailbox"))
	return append(c.actionRoutes(closeConnection), c.get("/connections", anybody, showConnections, fields...))
}

// showConnections shares no scan, because what a session may see depends on its principal. For that reason, the page
// does not refresh itself.
func showConnections(v *visit) error {
	filter := admin.ConnectionFilter{Mailbox: v.Get("mailbox")}
	if filter.Mailbox != "" || !v.has(operate) {
		if err := v.needQuorum(); err != nil {
			return err
		}
	}
	list, err := v.admin().Connections(v.ctx, filter)
	if err != nil {
		return err
	}
	all := api.ConnectionListOf(list)
	return v.show("connections", "Connections", struct {
		listView[api.Connection]
		Missing []api.MissingNode
		OwnOnly bool
	}{connectionList.view(v, all.Items), all.Missing, all.OwnOnly})
}

func planCloseConnection(v *visit) (*plan, error) {
	list, err := v.admin().Connections(v.ctx, admin.ConnectionFilter{Principal: v.Get("who")})
	if err != nil {
		return nil, err
	}
	for _, c := range list.Items {
		if c.ID != v.Get("id") {
			continue
		}
		what := "the connection of " + c.Principal + " from " + c.Address
		return &plan{Verb: "Close", Object: what, Asks: true, Args: []string{"connection", "close", c.ID},
			Effects: []string{
				"It has " + plural(c.Subscriptions, "subscription") + " and " + plural(c.Leases, "lease") + ".",
				"A running client reconnects and keeps its leases. To keep it out, block its name.",
				"The messages of a frozen client are redelivered when their leases expire.",
			},
			run: func(ctx context.Context) (*notice, error) {
				return done("Closed "+what+".", v.admin().CloseConnection(ctx, c.ID))
			}}, nil
	}
	return nil, unchanged("This connection has closed already, or its node does not answer.")
}
