package machine

import (
	"bytes"
	"errors"
	"iter"
	"maps"
	"net/netip"
	"strings"

	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/storage"
)

// The prefixes of the principals that are not services. The name of a service cannot contain "/".
const (
	OperatorPrefix = "operator/" // has a certificate from the operator CA
	ViewerPrefix   = "viewer/"   // likewise, and only reads
	IssuerPrefix   = "issuer/"   // likewise, and signs the certificates of people
	PersonPrefix   = "person/"   // has an account, and a certificate from an issuer
)

// IsService reports whether a principal is a service. Grants and patterns apply only to services.
func IsService(principal string) bool { return !strings.Contains(principal, "/") }

// Role is what an operator or a person may do.
type Role uint8

// The roles. They have the same numbers in rows and in the protocol.
const (
	RoleNone     Role = 0
	RoleViewer   Role = 1 // may read what operators may read
	RoleOperator Role = 2
)

func (r Role) String() string { return [...]string{"none", "viewer", "operator"}[min(r, RoleOperator)] }

var roleActions = [...]Actions{RoleViewer: ActionStat, RoleOperator: operatorActions}

const (
	// ownerActions is what the owner of a mailbox may do with it. The row of the mailbox names the owner.
	ownerActions = ActionSend | ActionReceive | ActionAck | ActionPeek | ActionStat | ActionManage | ActionKeys
	// operatorActions is what operators may do with every mailbox. It must never include sending, receiving or
	// acknowledging.
	operatorActions = ActionAdmin | ActionStat | ActionManage
	// adminImplies is what a grant of ActionAdmin allows in addition.
	adminImplies = ActionStat | ActionManage
)

// DecidedBy is the reason for an authorization decision.
type DecidedBy uint8

const (
	ByDefault  DecidedBy = iota // denied because no rule allows it
	ByGrant                     // allowed by Decision.Grant, and possibly other grants
	ByOwner                     // the principal owns the mailbox
	ByOperator                  // the principal is an operator, or a person with a role
	ByBlock                     // denied because the principal is blocked
	ByAddress                   // denied because an address rule lacks the caller's address
)

// Decision is the result of Decide and the reason for it.
type Decision struct {
	Allowed bool
	By      DecidedBy
	Grant   [8]byte // with ByGrant, the lowest id among the grants that were needed
	Version uint64  // of the Grants that the decision is based on
}

// Grants is an immutable snapshot of the cluster's grants, blocks, address rules, quotas and roles, indexed for Decide.
type Grants struct {
	version uint64
	grantIndex
	blocks map[string]storage.Block // by subject

	addresses AddressRules
	quotas    Quotas
	people    map[string]personRights
	revoked   Revocations
}

// Caller is the identity that a request's certificate authenticates.
type Caller struct {
	Principal    string
	IssuedMillis int64    // when the certificate was issued, to the second
	Key          [32]byte // the SHA-256 of its public key
	Address      netip.Addr

	// The certificate of a person also has these.
	Issuer       string // the principal
	IssuerMillis int64  // when the issuer's own certificate was issued
	IssuerKey    [32]byte
	Account      [8]byte
}

// Version returns a number that grows whenever anything in the snapshot changes.
func (g *Grants) Version() uint64 { return g.version }

// Blocks returns the blocks of the cluster, in any order.
func (g *Grants) Blocks() iter.Seq[storage.Block] { return maps.Values(g.blocks) }

// Revoked returns the revoked keys of the cluster.
func (g *Grants) Revoked() Revocations { return g.revoked }

// Addresses returns the address rules of the cluster.
func (g *Grants) Addresses() AddressRules { return g.addresses }

// People returns the names of the accounts, in any order.
func (g *Grants) People() iter.Seq[string] { return maps.Keys(g.people) }

// Quotas returns the storage quotas of the cluster.
func (g *Grants) Quotas() Quotas { return g.quotas }

// BlockOf returns the block that applies to a caller, if there is one. The block of a person applies to certificates of
// any date, because the person could otherwise just sign in again. So does the block of the issuer's certificate.
// A revoked key counts as blocked, and its block has only a subject.
func (g *Grants) BlockOf(who Caller) (b storage.Block, blocked bool) {
	b, ok := g.blocks[who.Principal]
	switch {
	case g.revoked.Find(who.Principal, storage.TLSKey, who.Key) != nil && who.Key != [32]byte{}:
		return storage.Block{Subject: who.Principal}, true
	case who.Issuer == "":
		return b, ok && who.IssuedMillis < b.BeforeMillis
	case ok:
		return b, true
	}
	return g.BlockOf(Caller{Principal: who.Issuer, IssuedMillis: who.IssuerMillis, Key: who.IssuerKey})
}

// RoleOf returns the role of a caller. A person has none if the account was removed or reset after signing in.
func (g *Grants) RoleOf(who Caller) Role {
	if strings.HasPrefix(who.Principal, OperatorPrefix) {
		return RoleOperator
	}
	if strings.HasPrefix(who.Principal, ViewerPrefix) {
		return RoleViewer
	}
	if name, ok := strings.CutPrefix(who.Principal, PersonPrefix); ok && g.people[name].id == who.Account {
		return min(g.people[name].role, RoleOperator)
	}
	return RoleNone
}

// Decide reports whether a caller may perform all of the actions on a resource. It is the only place where permissions
// are decided. An action is allowed only if the principal owns the mailbox, has a role, or has a matching grant. A
// principal that is blocked, or is outside its address ranges, is always denied. owner is empty if there is none.
func Decide(g *Grants, who Caller, owner string, actions Actions, resource string) Decision {
	d, principal := Decision{Version: g.version}, who.Principal
	if actions == 0 || principal == "" {
		return d
	}
	if _, blocked := g.BlockOf(who); blocked {
		d.By = ByBlock
		return d
	}
	if g.addresses.Against(who) != nil {
		d.By = ByAddress
		return d
	}
	if !IsService(principal) {
		// An issuer reads the status for the console's charts, and to learn the nodes.
		watches := actions == ActionStat && strings.HasPrefix(principal, IssuerPrefix)
		if actions&^roleActions[g.RoleOf(who)] == 0 || watches {
			d.Allowed = true
			d.By = ByOperator
		}
		return d
	}
	if principal == owner && actions&^ownerActions == 0 {
		d.Allowed = true
		d.By = ByOwner
		return d
	}
	missing := actions
	if principal == owner {
		missing &^= ownerActions
	}
	missing = d.applyRules(g.bySubject.rulesWithKey(principal), missing, principal, resource)
	missing = d.applyRules(g.bySubject.rulesWithKey(anySubject), missing, principal, resource)
	if missing != 0 {
		return Decision{Version: g.version}
	}
	d.Allowed = true
	d.By = ByGrant
	return d
}

// applyRules returns those of the missing actions that the rules do not allow. It notes in d.Grant the lowest id of the
// rules that it needed.
func (d *Decision) applyRules(rules []*rule, missing Actions, principal, resource string) Actions {
	for _, r := range rules {
		if missing == 0 {
			break
		}
		if r.actions&missing == 0 || r.key == anySubject && !schema.Matches(r.Subject, principal) ||
			!schema.Covers(r.Resource, principal, resource) {
			continue
		}
		missing &^= r.actions
		if d.Grant == ([8]byte{}) || bytes.Compare(r.ID[:], d.Grant[:]) < 0 {
			d.Grant = r.ID
		}
	}
	return missing
}

var errPattern = errors.New("invalid pattern: use dotted tokens; * matches one token, a final > matches one or more")

// CheckPattern returns an error unless p is valid as the subject or resource of a grant. A pattern consists of
// non-empty tokens separated by dots. The token "*" matches any one token, and a final ">" matches one or more. Neither
// character is special inside a longer token.
func CheckPattern(p string) error {
	if p == "" || len(p) > MaxPatternBytes {
		return errPattern
	}
	for rest, more := p, true; more; {
		var token string
		token, rest, more = strings.Cut(rest, ".")
		if token == "" || token == ">" && more {
			return errPattern
		}
	}
	return nil
}

// isPattern reports whether a pattern can match names other than itself.
func isPattern(p string) bool {
	for rest, more := p, true; more; {
		var token string
		token, rest, more = strings.Cut(rest, ".")
		if token == "*" || token == ">" {
			return true
		}
	}
	return false
}
