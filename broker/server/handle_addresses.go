package server

import (
	"errors"
	"net/netip"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/ingress"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handleAddressChange changes the address rule of a subject. It refuses to shut its caller out, unless it is forced.
func handleAddressChange(r *request, m *wire.AddressChange) (wire.Message, error) {
	if err := mayAdministerLeader(r); err != nil {
		return nil, err
	}
	if !r.isOperator() { // A service could lift its own rule, and lock the operators out.
		return nil, notOperator("only an operator can change address rules")
	}
	if err := checkAddressSubject(m.Subject); err != nil {
		return nil, err
	}
	rules := r.server.control.Grants().Addresses()
	former := rules.Ranges(m.Subject)
	ranges, err := applyRangeChange(former, m)
	if e, ok := errors.AsType[*requestError](err); ok && e.code == wire.CodeNotFound && len(former) > 0 {
		// An earlier attempt may have just removed the range, so this reply must also wait until no node allows it.
		return r.respondInBackground(func() (wire.Message, error) {
			if _, known := propagationFor(r).wait(removeWait, true); !known {
				return nil, errNotPropagated
			}
			return nil, err
		})
	} else if err != nil {
		return nil, err
	}
	shutsOut := rules.With(storage.AddressRule{Subject: m.Subject, Ranges: ranges}).Against(r.credential()) != nil
	if shutsOut && !m.Force {
		return nil, &hinted{
			refusal(wire.CodePreconditionFailed, "this would lock you out: %s is connected from %s", r.principal,
				r.address),
			"Keep a range with that address in the rule, or add --force",
		}
	}
	command := machine.AddressPut{Principal: r.principal, Subject: m.Subject, Former: former, Ranges: ranges}
	return r.proposeControl(">", command.Append, nil, func(o *machine.Outcome) (wire.Message, error) {
		if o.Code == machine.CodeNotFound {
			return nil, refusal(wire.CodeUnavailable, "another request has changed the rule at the same time")
		}
		reply := &wire.AddressChangeReply{Ranges: rangeTexts(ranges)}
		switch widens := len(ranges) == 0 || len(former) > 0 && len(ranges) > len(former); {
		case shutsOut: // The connection is about to be closed.
		case !widens: // also if nothing has changed, because the reply to an earlier attempt may have been lost
			known := false
			reply.Late, known = propagationFor(r).wait(removeWait, true)
			if !known {
				return nil, errNotPropagated
			}
		default:
			reply.Late, _ = propagationFor(r).wait(addWait, false)
		}
		return reply, nil
	})
}

// checkAddressSubject rejects a subject that no principal can match. Its rule would appear to restrict something.
func checkAddressSubject(subject string) error {
	switch {
	case pki.TrimRole(subject) == subject:
		return checkSubject(subject)
	case strings.ContainsAny(subject, "*>"):
		return refusal(wire.CodeBadRequest, "patterns match only services: name everybody else in full")
	}
	return checkPrincipalName(subject)
}

// applyRangeChange returns the ranges of an address rule after adding or removing those of a request. It returns nil if
// the request removes the whole rule.
func applyRangeChange(former []netip.Prefix, m *wire.AddressChange) ([]netip.Prefix, error) {
	named, err := ingress.ParseRanges(strings.Join(m.Ranges, ","))
	switch {
	case err != nil:
		return nil, refusal(wire.CodeBadRequest, "%v", err)
	case len(named) != len(m.Ranges) || len(named) == 0 && !m.Remove:
		return nil, refusal(wire.CodeBadRequest, "name one or more ranges, such as 10.2.0.0/16")
	case !m.Remove:
		all := slices.Concat(former, named)
		slices.SortFunc(all, netip.Prefix.Compare)
		all = slices.Compact(all)
		if len(all) > storage.MaxRuleRanges {
			return nil, refusal(wire.CodePreconditionFailed, "a rule can have at most %d ranges: combine some into "+
				"larger ones", storage.MaxRuleRanges)
		}
		return all, nil
	case len(former) == 0:
		return nil, refusal(wire.CodeNotFound, "%s has no address rule", m.Subject)
	case len(named) == 0:
		return nil, nil
	}
	if i := slices.IndexFunc(named, func(p netip.Prefix) bool { return !slices.Contains(former, p) }); i >= 0 {
		return nil, refusal(wire.CodeNotFound, "the rule of %s does not list %s", m.Subject, named[i])
	}
	left := slices.DeleteFunc(slices.Clone(former), func(p netip.Prefix) bool { return slices.Contains(named, p) })
	if len(left) == 0 {
		return nil, &hinted{
			refusal(wire.CodePreconditionFailed, "without its last range, %s could connect from anywhere", m.Subject),
			"Add the new range first. To remove the rule and allow every address, run: sealmq address rm NAME --all",
		}
	}
	return left, nil
}

func rangeTexts(ranges []netip.Prefix) (texts []string) {
	for _, p := range ranges {
		texts = append(texts, p.String())
	}
	return texts
}

// handleAddressList lists the address rules.
func handleAddressList(r *request, m *wire.AddressList) (wire.Message, error) {
	if err := r.mayInspect(">"); err != nil {
		return nil, err
	}
	return r.runListing([]Group{r.server.control}, func(func() error) (wire.Message, error) {
		const rangeBytes = len("/128") + len("ffff:")*8
		reply, size := &wire.AddressListReply{Source: r.address.String()}, 0
		for _, rule := range r.server.control.Grants().Addresses().Sorted() {
			if rule.Subject <= m.After {
				continue
			}
			size += 20 + len(rule.Subject) + len(rule.Changer) + len(rule.Ranges)*rangeBytes
			if len(reply.Items) == int(m.Limit) || size > pageRoom {
				reply.Next = reply.Items[len(reply.Items)-1].Subject
				break
			}
			reply.Items = append(reply.Items, wire.AddressRule{
				Subject: rule.Subject, Ranges: rangeTexts(rule.Ranges), Changer: rule.Changer,
				ChangedMillis: rule.ChangedMillis,
			})
		}
		return reply, nil
	})
}
