package machine

import (
	"bytes"
	"cmp"
	"iter"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/storage"
)

// Actions is a set of permissions.
type Actions uint32

const (
	ActionSend Actions = 1 << iota
	ActionReceive
	ActionAck
	ActionPeek
	ActionStat
	ActionManage
	ActionKeys
	ActionAdmin

	// AllActions contains every action that this build supports.
	AllActions = ActionAdmin<<1 - 1
)

// GrantAdd allows principals that match Subject to perform Actions on resources that match Resource. The leader
// generates the ID. The command is idempotent: if an identical grant exists, nothing changes and the outcome contains
// that grant's ID. A retry after an unknown outcome therefore cannot create a duplicate that would survive the removal
// of the first grant.
type GrantAdd struct {
	Principal string // who grants
	ID        [8]byte
	Subject   string
	Actions   Actions
	Resource  string
}

// Append appends the command to an entry.
func (c *GrantAdd) Append(dst []byte) []byte {
	return frame(c.appendFields(begin(dst, KindGrantAdd)), len(dst))
}

func (c *GrantAdd) appendFields(dst []byte) []byte {
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.ID[:]...)
	dst = codec.AppendBytes8(dst, []byte(c.Subject))
	dst = codec.AppendU32(dst, uint32(c.Actions))
	return codec.AppendBytes8(dst, []byte(c.Resource))
}

func (c *GrantAdd) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.ID = r.Array8()
	c.Subject = string(r.Bytes8())
	c.Actions = Actions(r.U32())
	c.Resource = string(r.Bytes8())
	switch {
	case c.Actions&^AllActions != 0:
		r.Fail(errUnsupported)
	case c.Actions == 0, CheckPattern(c.Subject) != nil, CheckPattern(c.Resource) != nil:
		r.Fail(errRange)
	}
}

// GrantRemove removes a grant.
type GrantRemove struct {
	Principal string // who removes it
	ID        [8]byte
}

// Append appends the command to an entry.
func (c *GrantRemove) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindGrantRemove)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.ID[:]...)
	return frame(dst, start)
}

func (c *GrantRemove) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.ID = r.Array8()
}

// addGrant adds a grant without limits, unless the same grant exists. It refuses as ensureGrant does.
func (c *Control) addGrant(cmd *GrantAdd, o *Outcome) { c.ensureGrant(cmd, storage.GrantLimits{}, o) }

// ensureGrant adds a grant unless the same one exists, and sets o.Grant to the ID of either. It refuses if another
// grant has the ID, MaxGrants is reached, or the audit allowance is used up.
func (c *Control) ensureGrant(cmd *GrantAdd, limits storage.GrantLimits, o *Outcome) {
	row := storage.Grant{
		ID: cmd.ID, Subject: cmd.Subject, Resource: cmd.Resource, Grantor: cmd.Principal,
		Actions: uint32(cmd.Actions), CreatedMillis: c.now, Limits: limits,
	}
	if same := c.grants.Same(cmd); same != nil {
		o.Grant = same.ID
		return
	}
	if c.grants.ByID(cmd.ID) != nil {
		o.Code = CodeExists
		return
	}
	o.Grant = cmd.ID
	if c.grants.count >= MaxGrants {
		o.Code = CodeFull
		return
	}
	if c.audit.admitAct(grantAct(cmd.Principal, audit.GrantAdd, &row), o) {
		c.putGrant(row)
	}
}

func (c *Control) putGrant(row storage.Grant) {
	c.grants.add(row)
	c.changed = true
	c.batch.PutGrant(&row)
}

// removeGrant deletes a grant, and records that in the audit log and the ledger. It refuses an unknown ID.
func (c *Control) removeGrant(cmd *GrantRemove, o *Outcome) {
	row := c.grants.ByID(cmd.ID)
	if row == nil {
		o.Code = CodeNotFound
		return
	}
	c.audit.recordAct(grantAct(cmd.Principal, audit.GrantRemove, row))
	c.grants.remove(*row)
	c.changed = true
	c.batch.DeleteGrant(cmd.ID)
	c.appendToLedger(storage.LedgerEntry{Kind: storage.LedgerGrant, Principal: cmd.Principal, Grant: cmd.ID})
}

// GrantLimited is a [GrantAdd] that also sets the rate limits of the new or existing grant. The state machine only
// stores the limits. The leaders enforce them.
type GrantLimited struct {
	GrantAdd
	Limits storage.GrantLimits
}

// Append appends the command to an entry.
func (c *GrantLimited) Append(dst []byte) []byte {
	return frame(c.Limits.Append(c.appendFields(begin(dst, KindGrantLimited))), len(dst))
}

func (c *GrantLimited) decode(r *codec.Reader, n *names) {
	c.GrantAdd.decode(r, n)
	c.Limits.Read(r)
	if c.Actions&ActionSend == 0 {
		r.Fail(errRange)
	}
}

// addLimitedGrant adds a grant with limits, or replaces the limits if the same grant exists. It refuses as ensureGrant
// does.
func (c *Control) addLimitedGrant(cmd *GrantLimited, o *Outcome) {
	c.ensureGrant(&cmd.GrantAdd, cmd.Limits, o)
	if o.Code != CodeOK {
		return
	}
	old := *c.grants.ByID(o.Grant)
	row := old
	row.Limits = cmd.Limits
	if row != old && c.audit.admitAct(grantAct(cmd.Principal, audit.GrantAdd, &row), o) {
		c.grants.remove(old)
		c.putGrant(row)
	}
}

// rule is a grant, prepared for Decide. It never changes.
type rule struct {
	storage.Grant
	actions Actions // with those that they imply
	key     string  // the subject, or anySubject
}

// anySubject is the key of all rules whose subject is a pattern.
const anySubject = ""

// keyOf returns the key under which a subject's grants are indexed: the subject itself, or anySubject for a pattern.
func keyOf(subject string) string {
	if isPattern(subject) {
		return anySubject
	}
	return subject
}

func newRule(row storage.Grant) *rule {
	r := &rule{row, Actions(row.Actions), keyOf(row.Subject)}
	if r.actions&ActionAdmin != 0 {
		r.actions |= adminImplies
	}
	return r
}

func compareIDs(a, b *rule) int  { return bytes.Compare(a.ID[:], b.ID[:]) }
func compareKeys(a, b *rule) int { return cmp.Or(strings.Compare(a.key, b.key), compareIDs(a, b)) }

// ruleShards divides rules among short sorted lists. A change copies one list and shares the others with the previous
// snapshot, which readers may still be using.
type ruleShards [256][]*rule

func shardOf(key string) uint8 { return uint8(xxhash.Sum64String(key)) }

// rulesWithKey returns the rules with a key, in the order of ids.
func (s *ruleShards) rulesWithKey(key string) []*rule {
	rules := s[shardOf(key)]
	rules = rules[sort.Search(len(rules), func(i int) bool { return rules[i].key >= key }):]
	return rules[:sort.Search(len(rules), func(i int) bool { return rules[i].key > key })]
}

// eachMatching calls yield with the rules whose subject matches a principal, until it returns false.
func (s *ruleShards) eachMatching(principal string, yield func(*rule) bool) {
	for _, key := range [...]string{principal, anySubject} {
		for _, r := range s.rulesWithKey(key) {
			if (key != anySubject || schema.Matches(r.Subject, principal)) && !yield(r) {
				return
			}
		}
	}
}

// grantIndex finds grants. A copy of it does not see later changes.
type grantIndex struct {
	byID      ruleShards // by the first byte
	bySubject ruleShards
	limited   ruleShards // bySubject for the grants that have limits

	count, countLimited int
	given               map[string]int // how many each service has made
}

func newGrantIndex(rows []storage.Grant) grantIndex {
	x := grantIndex{given: map[string]int{}}
	for _, row := range rows {
		r := newRule(row)
		x.updateShards(r, 1, func(shelf *[]*rule, _ func(a, b *rule) int) { *shelf = append(*shelf, r) })
	}
	for i := range x.byID {
		slices.SortFunc(x.byID[i], compareIDs)
		slices.SortFunc(x.bySubject[i], compareKeys)
		slices.SortFunc(x.limited[i], compareKeys)
	}
	return x
}

// updateShards adds n to the counts that include a rule, and calls change with each list to which the rule belongs.
func (x *grantIndex) updateShards(r *rule, n int, change func(shelf *[]*rule, order func(a, b *rule) int)) {
	x.count += n
	change(&x.byID[r.ID[0]], compareIDs)
	change(&x.bySubject[shardOf(r.key)], compareKeys)
	if r.Limits != (storage.GrantLimits{}) {
		x.countLimited += n
		change(&x.limited[shardOf(r.key)], compareKeys)
	}
	if IsService(r.Grantor) {
		x.given[r.Grantor] += n
		if x.given[r.Grantor] == 0 {
			delete(x.given, r.Grantor)
		}
	}
}

// add adds a grant whose id is not in the index.
func (x *grantIndex) add(row storage.Grant) {
	r := newRule(row)
	x.given = maps.Clone(x.given)
	x.updateShards(r, 1, func(shelf *[]*rule, order func(a, b *rule) int) {
		i, _ := slices.BinarySearchFunc(*shelf, r, order)
		*shelf = slices.Concat((*shelf)[:i], []*rule{r}, (*shelf)[i:])
	})
}

// remove removes a grant that is in the index.
func (x *grantIndex) remove(row storage.Grant) {
	r := newRule(row)
	x.given = maps.Clone(x.given)
	x.updateShards(r, -1, func(shelf *[]*rule, order func(a, b *rule) int) {
		i, _ := slices.BinarySearchFunc(*shelf, r, order)
		*shelf = slices.Concat((*shelf)[:i], (*shelf)[i+1:])
	})
}

// ByID returns the grant with the given ID, or nil. Callers must not modify any grant that the index returns.
func (x *grantIndex) ByID(id [8]byte) *storage.Grant {
	rules := x.byID[id[0]]
	if i := indexAfter(rules, id); i > 0 && rules[i-1].ID == id {
		return &rules[i-1].Grant
	}
	return nil
}

// indexAfter returns the index of the first rule whose ID is greater than id.
func indexAfter(rules []*rule, id [8]byte) int {
	return sort.Search(len(rules), func(i int) bool { return bytes.Compare(rules[i].ID[:], id[:]) > 0 })
}

// Same returns the grant with the command's subject, actions and resource, or nil. If there are several, it returns the
// one with the lowest ID.
func (x *grantIndex) Same(c *GrantAdd) *storage.Grant {
	for _, r := range x.bySubject.rulesWithKey(keyOf(c.Subject)) {
		if r.Resource == c.Resource && r.Subject == c.Subject && Actions(r.Actions) == c.Actions {
			return &r.Grant
		}
	}
	return nil
}

// List returns, in ID order, the grants with IDs above after and exactly the given subject. An empty subject selects
// all grants.
func (x *grantIndex) List(subject string, after [8]byte) iter.Seq[*storage.Grant] {
	lists := x.byID[after[0]:]
	if subject != "" {
		lists = [][]*rule{x.bySubject.rulesWithKey(keyOf(subject))}
	}
	return func(yield func(*storage.Grant) bool) {
		for _, rules := range lists {
			for _, r := range rules[indexAfter(rules, after):] {
				if (subject == "" || r.Subject == subject) && !yield(&r.Grant) {
					return
				}
			}
		}
	}
}

// Above returns the subject of a grant for [schema.OwnName] that a name lies below, or "" if there is none.
func (x *grantIndex) Above(name string) (subject string) {
	for end := strings.LastIndexByte(name, '.'); end > 0 && subject == ""; end = strings.LastIndexByte(name, '.') {
		name = name[:end]
		x.bySubject.eachMatching(name, func(r *rule) bool {
			if r.Resource == schema.OwnName {
				subject = r.Subject
			}
			return subject == ""
		})
	}
	return subject
}

// GivenBy returns the number of grants that a service has created. It is 0 for operators.
func (x *grantIndex) GivenBy(principal string) int { return x.given[principal] }

// Reach returns patterns that cover every resource on which a principal may perform any of the actions, except for the
// mailboxes that it owns. The patterns only narrow a search. Call [Decide] to authorize each resource.
func (x *grantIndex) Reach(principal string, actions Actions) (resources []string) {
	if !IsService(principal) {
		return []string{">"}
	}
	x.bySubject.eachMatching(principal, func(r *rule) bool {
		switch {
		case r.actions&actions == 0:
		case r.Resource == schema.OwnName:
			resources = append(resources, principal, principal+".>")
		default:
			resources = append(resources, r.Resource)
		}
		return true
	})
	return resources
}

// Allowing returns the grants that allow a principal any of the actions on some resource. A grant that was removed and
// added again has a different pointer.
func (x *grantIndex) Allowing(principal string, actions Actions) (grants []*storage.Grant) {
	x.bySubject.eachMatching(principal, func(r *rule) bool {
		if r.actions&actions != 0 {
			grants = append(grants, &r.Grant)
		}
		return true
	})
	return grants
}

// AppendLimiting appends to dst the grants whose rate limits apply to a principal's sends to a mailbox.
func (x *grantIndex) AppendLimiting(dst []*storage.Grant, principal, mailbox string) []*storage.Grant {
	if x.countLimited == 0 {
		return dst
	}
	x.limited.eachMatching(principal, func(r *rule) bool {
		if schema.Covers(r.Resource, principal, mailbox) {
			dst = append(dst, &r.Grant)
		}
		return true
	})
	return dst
}
