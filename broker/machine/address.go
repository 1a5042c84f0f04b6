package machine

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// AddressPut replaces the ranges from which the principals that match Subject may connect. It is a compare-and-set: the
// outcome is CodeNotFound unless the rule has the ranges in Former. A rule without ranges does not exist.
type AddressPut struct {
	Principal      string // who changes the rule
	Subject        string
	Former, Ranges []netip.Prefix
}

// Append appends the command to an entry.
func (c *AddressPut) Append(dst []byte) []byte {
	start := len(dst)
	dst = appendPrincipal(appendPrincipal(begin(dst, KindAddressPut), c.Principal), c.Subject)
	return frame(storage.AppendIPRanges(storage.AppendIPRanges(dst, c.Former), c.Ranges), start)
}

func (c *AddressPut) decode(r *codec.Reader, n *names) {
	*c = AddressPut{n.read(r), string(r.Bytes8()), storage.ReadIPRanges(r), storage.ReadIPRanges(r)}
	if c.Subject == "" {
		r.Fail(errRange)
	}
}

// acts returns an event for each range that the command adds or removes.
func (c *AddressPut) acts() (all []audit.Act) {
	note := func(kind string, ranges, others []netip.Prefix) {
		for _, p := range ranges {
			if !slices.Contains(others, p) {
				all = append(all, audit.Act{
					Principal: c.Principal, Kind: kind, Subject: c.Subject, Detail: "range=" + p.String(),
				})
			}
		}
	}
	note(audit.AddressAdd, c.Ranges, c.Former)
	note(audit.AddressRemove, c.Former, c.Ranges)
	return all
}

// putAddressRule replaces the IP ranges of a subject, and records that in the audit log and the ledger. It refuses if
// the present ranges are not cmd.Former, a new rule would exceed MaxAddressRules, or the audit allowance is used up.
func (c *Control) putAddressRule(cmd *AddressPut, o *Outcome) {
	former := c.addresses.Ranges(cmd.Subject)
	acts := cmd.acts()
	switch {
	case !slices.Equal(former, cmd.Former):
		o.Code = CodeNotFound
		return
	case len(acts) == 0 && !c.restored.Closed: // A restore must enter what it repeats, or the next one would repeat it.
		return
	case len(former) == 0 && len(cmd.Ranges) > 0 && len(c.addresses.bySubject) >= MaxAddressRules:
		o.Code = CodeFull
		return
	}
	for i, act := range acts {
		if i > 0 {
			c.audit.recordAct(act)
		} else if !c.audit.admitAct(act, o) {
			return
		}
	}
	rule := storage.AddressRule{Subject: cmd.Subject, Ranges: cmd.Ranges, Changer: cmd.Principal, ChangedMillis: c.now}
	c.addresses = c.addresses.With(rule)
	c.changed = true
	c.batch.PutAddressRule(&rule)
	c.appendToLedger(storage.LedgerEntry{
		Kind: storage.LedgerAddresses, Principal: cmd.Principal, Subject: cmd.Subject,
		Ranges: string(storage.AppendIPRanges(nil, cmd.Ranges)),
	})
}

// AddressRules is an immutable set of address rules. The zero value has none.
type AddressRules struct {
	bySubject map[string]*storage.AddressRule
	patterns  *patternTree
}

// patternTree has the rules whose subjects are patterns, by their tokens. A check therefore visits only those that can
// match.
type patternTree struct {
	rule *storage.AddressRule // whose pattern ends here
	next map[string]*patternTree
}

func newAddressRules(rows []storage.AddressRule) AddressRules {
	bySubject := map[string]*storage.AddressRule{}
	for i := range rows {
		bySubject[rows[i].Subject] = &rows[i]
	}
	return indexAddressRules(bySubject)
}

// indexAddressRules returns the rules together with a tree of those whose subject is a pattern, one level per token.
func indexAddressRules(bySubject map[string]*storage.AddressRule) AddressRules {
	a := AddressRules{bySubject, &patternTree{}}
	for subject, rule := range bySubject {
		if !isPattern(subject) {
			continue
		}
		at := a.patterns
		for token := range strings.SplitSeq(subject, ".") {
			if at.next == nil {
				at.next = map[string]*patternTree{}
			}
			at.next[token] = cmp.Or(at.next[token], &patternTree{})
			at = at.next[token]
		}
		at.rule = rule
	}
	return a
}

// With returns the set in which a rule replaces that of its subject. A rule without ranges only removes it.
func (a AddressRules) With(rule storage.AddressRule) AddressRules {
	bySubject := map[string]*storage.AddressRule{}
	maps.Copy(bySubject, a.bySubject)
	bySubject[rule.Subject] = &rule
	if len(rule.Ranges) == 0 {
		delete(bySubject, rule.Subject)
	}
	return indexAddressRules(bySubject)
}

// Ranges returns the ranges of the rule with exactly this subject, or nil if there is none.
func (a AddressRules) Ranges(subject string) []netip.Prefix {
	if rule := a.bySubject[subject]; rule != nil {
		return rule.Ranges
	}
	return nil
}

// Sorted returns the rules, sorted by subject. The caller must not modify them.
func (a AddressRules) Sorted() []*storage.AddressRule {
	return slices.SortedFunc(maps.Values(a.bySubject), func(x, y *storage.AddressRule) int {
		return strings.Compare(x.Subject, y.Subject)
	})
}

// Against returns a rule that matches a caller and lacks its address, or nil if there is none. Every rule that matches
// must allow the address, so a wide rule cannot void a narrow one. Patterns match only services.
func (a AddressRules) Against(who Caller) *storage.AddressRule {
	if len(a.bySubject) == 0 {
		return nil
	}
	address := who.Address.Unmap().WithZone("")
	if rule := refusing(a.bySubject[who.Principal], address); rule != nil || !IsService(who.Principal) {
		return rule
	}
	return a.patterns.findRefusingRule(who.Principal, address)
}

// findRefusingRule returns a rule below t that matches the remaining tokens of a name and lacks an address.
func (t *patternTree) findRefusingRule(name string, address netip.Addr) *storage.AddressRule {
	if t == nil {
		return nil
	}
	if name == "" {
		return refusing(t.rule, address)
	}
	token, rest, _ := strings.Cut(name, ".")
	return cmp.Or(t.next[token].findRefusingRule(rest, address), t.next["*"].findRefusingRule(rest, address),
		t.next[">"].findRefusingRule("", address))
}

// refusing returns the rule if it lacks an address, and otherwise nil.
func refusing(rule *storage.AddressRule, address netip.Addr) *storage.AddressRule {
	if rule == nil || slices.ContainsFunc(rule.Ranges, func(p netip.Prefix) bool { return p.Contains(address) }) {
		return nil
	}
	return rule
}
