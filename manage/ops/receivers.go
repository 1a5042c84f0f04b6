package ops

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/doctor"
)

// receiversShown limits the connections in an explanation.
const receiversShown = 10

// findReceivers adds a mailbox's connections to m, and describes them. An explanation is useful without them, so a
// failure becomes part of the description.
func findReceivers(ctx context.Context, c *client.Client, m *doctor.Mailbox) *api.Receiving {
	d := &api.Receiving{Connections: []api.Connection{}}
	if last, ok := m.LastAck(); ok && last.Seen {
		d.LastAckAt = api.Time(time.UnixMilli(last.Millis))
	} else if ok {
		d.NoAckSince = api.Time(time.UnixMilli(last.Millis))
	}
	d.LastAckInstance, d.LastAckAddress = m.LastReceiver()
	if m.Receivers+m.Leased == 0 {
		return d
	}
	list, err := admin.New(c).Connections(ctx, admin.ConnectionFilter{Mailbox: m.Shown.Name})
	if err != nil {
		d.Unknown = api.MissingNodesOf([]admin.MissingNode{{Err: err}})[0].Reason
		return d
	}
	slices.SortStableFunc(list.Items, func(a, b admin.ConnectionInfo) int { return cmp.Compare(b.Leases, a.Leases) })
	m.Connections = list.Items
	d.Connections = api.ConnectionsOf(list.Items[:min(len(list.Items), receiversShown)])
	d.More = len(list.Items) - len(d.Connections)
	return d
}
