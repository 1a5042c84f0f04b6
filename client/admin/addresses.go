package admin

import (
	"context"
	"net/netip"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

// AddressRule ties principals to IP address ranges. A principal can connect only from an address that all rules which
// match it allow. A principal that no rule matches can connect from anywhere.
type AddressRule struct {
	Subject string // a principal such as "billing" or "operator/eve", or a pattern of services such as "apps.>"
	Ranges  []netip.Prefix
	By      string // the principal that made the last change
	At      time.Time
}

// Covers reports whether the rule applies to a principal. Patterns match only services.
func (r AddressRule) Covers(principal string) bool {
	return r.Subject == principal || !strings.Contains(principal, "/") && wire.Matches(r.Subject, principal)
}

// AddressChange describes a change of the rule of a subject.
type AddressChange struct {
	Subject string
	Ranges  []netip.Prefix
	// Force allows a change that shuts out this client. Otherwise such a change fails with the code
	// precondition_failed.
	Force bool
}

// AddAddresses adds ranges to the rule of a subject, and creates the rule if there is none. The nodes close the
// connections that the rule does not allow. It returns all ranges of the rule, and the nodes that have not applied the
// change yet.
func (c *Client) AddAddresses(ctx context.Context, change AddressChange) ([]netip.Prefix, []string, error) {
	return c.changeAddresses(ctx, change, false)
}

// RemoveAddresses removes ranges from the rule of a subject. At least one range must remain. If the change has no
// ranges, it removes the whole rule instead. Its results are those of [Client.AddAddresses].
func (c *Client) RemoveAddresses(ctx context.Context, change AddressChange) ([]netip.Prefix, []string, error) {
	ranges, late, err := c.changeAddresses(ctx, change, true)
	if !errs.WasDone(err, errs.CodeNotFound) {
		return ranges, late, err
	}
	rules, _, err := c.AddressRules(ctx)
	for _, rule := range rules {
		if rule.Subject == change.Subject {
			ranges = rule.Ranges
		}
	}
	return ranges, nil, err
}

// changeAddresses adds ranges to the address rule of a subject, or removes them. It returns the ranges that the rule
// then has, and the nodes that have not confirmed the change.
func (c *Client) changeAddresses(ctx context.Context, change AddressChange, remove bool,
) (ranges []netip.Prefix, late []string, err error) {
	if err := checkPrincipal(change.Subject); err != nil {
		return nil, nil, err
	}
	if len(change.Ranges) > wire.AddressRanges {
		return nil, nil, errs.New(errs.CodeBadRequest, nil, "a rule can have at most %d ranges", wire.AddressRanges)
	}
	m := &wire.AddressChange{Subject: change.Subject, Remove: remove, Force: change.Force}
	for _, p := range change.Ranges {
		if !p.IsValid() {
			return nil, nil, errs.New(errs.CodeBadRequest, nil, "an address range is not valid")
		}
		m.Ranges = append(m.Ranges, p.String())
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var reply wire.AddressChangeReply
	if err := c.t.ToGroup(ctx, transport.ControlGroup, m, &reply); err != nil {
		return nil, nil, err
	}
	ranges, err = parseRanges(reply.Ranges)
	return ranges, reply.Late, err
}

// AddressRules returns all address rules, sorted by subject. source is the address from which the cluster sees this
// client, which differs from the client's own behind NAT.
func (c *Client) AddressRules(ctx context.Context) (all []AddressRule, source netip.Addr, err error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	for m := (wire.AddressList{Limit: wire.PageItems}); ; {
		var reply wire.AddressListReply
		if err := c.t.ToGroup(ctx, transport.ControlGroup, &m, &reply); err != nil {
			return nil, source, err
		}
		source, _ = netip.ParseAddr(reply.Source)
		for _, item := range reply.Items {
			ranges, err := parseRanges(item.Ranges)
			if err != nil {
				return nil, source, err
			}
			all = append(all, AddressRule{item.Subject, ranges, item.Changer, time.UnixMilli(item.ChangedMillis)})
		}
		if reply.Next <= m.After {
			return all, source, nil
		}
		m.After = reply.Next
	}
}

func parseRanges(texts []string) (ranges []netip.Prefix, _ error) {
	for _, text := range texts {
		p, err := netip.ParsePrefix(text)
		if err != nil {
			return nil, errs.New(errs.CodeInternal, err, "the node has sent an invalid address range")
		}
		ranges = append(ranges, p)
	}
	return ranges, nil
}
