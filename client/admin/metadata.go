package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

// Metadata describes the records of one kind that the cluster holds about a principal. docs/reference/audit.md lists
// the kinds.
type Metadata struct {
	Kind        string
	Count       uint64
	First, Last time.Time // of the oldest and the newest record; zero if they have no time
	Details     []string  // one line for each record, or for some of them if there are many
}

// MetadataQuery selects what [Client.Metadata] lists.
type MetadataQuery struct {
	Principal string
	// Brief leaves out the kinds for which the nodes have to search: messages, access records and the audit log.
	Brief bool
}

// Metadata asks the leader of every group what it holds about a principal, and fails if one does not answer. Every
// principal may ask about itself. Otherwise it needs the admin permission on ">".
func (c *Client) Metadata(ctx context.Context, q MetadataQuery) (all []Metadata, err error) {
	if err := checkPrincipal(q.Principal); err != nil {
		return nil, err
	}
	groups, err := c.MailGroups(ctx)
	if err != nil {
		return nil, err
	}
	var sums []wire.MetadataItem
	for group := range uint16(groups + 1) {
		var reply wire.MetadataReply
		ctx, stop := pace.WithDeadline(ctx)
		err := c.t.ToGroup(ctx, group, &wire.MetadataGet{Principal: q.Principal, Group: group, Brief: q.Brief}, &reply)
		stop()
		if err != nil {
			return nil, c.explainDenial(err)
		}
		for _, item := range reply.Items {
			sums = addMetadata(sums, item)
		}
	}
	for _, s := range sums {
		slices.Sort(s.Details)
		all = append(all, Metadata{s.Kind, s.Count, timeOrZero(s.FirstMillis), timeOrZero(s.LastMillis), s.Details})
	}
	return all, nil
}

// addMetadata adds an item to the sum of its kind, and returns the sums.
func addMetadata(sums []wire.MetadataItem, item wire.MetadataItem) []wire.MetadataItem {
	i := slices.IndexFunc(sums, func(s wire.MetadataItem) bool { return s.Kind == item.Kind })
	if i < 0 {
		return append(sums, item)
	}
	s := &sums[i]
	s.Count, s.Details = s.Count+item.Count, append(s.Details, item.Details...)
	s.FirstMillis = min(cmp.Or(s.FirstMillis, item.FirstMillis), cmp.Or(item.FirstMillis, s.FirstMillis))
	s.LastMillis = max(s.LastMillis, item.LastMillis)
	return sums
}

func timeOrZero(millis int64) time.Time {
	if millis == 0 {
		return time.Time{}
	}
	return time.UnixMilli(millis)
}

// ForgetCertificates deletes the certificates that the cluster stores for a principal, and the URL of an issuer. It is
// the last step of "sealmq metadata erase", and is recorded in the audit log as metadata_erase. It revokes nothing, so
// call [Client.Block] first. The principal of the client must be an operator.
func (c *Client) ForgetCertificates(ctx context.Context, principal string) error {
	if err := checkPrincipal(principal); err != nil {
		return err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	return c.t.ToGroup(ctx, transport.ControlGroup, &wire.MetadataErase{Principal: principal}, &wire.Done{})
}
