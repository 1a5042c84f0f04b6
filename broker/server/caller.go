package server

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// caller is an authenticated client, with its permissions and quotas. It is independent of the transport: a [conn]
// fills it in from the TLS handshake, and request handlers see nothing else of the connection.
type caller struct {
	server *Server

	principal    string
	certificate  *pki.Certificate
	issuedMillis int64    // when the certificate was issued
	tlsKey       [32]byte // the SHA-256 of its public key
	expires      time.Time
	replacement  pki.Replacement
	remote       net.Addr
	address      netip.Addr // of remote, or of the browser for which an issuer has connected
	issuance     issuance   // zero unless the caller is a person

	ctx           context.Context // canceled when the client is disconnected
	leaving       atomic.Bool     // the client was asked to disconnect
	awaitWritable func() error    // blocks until the client has read enough of its earlier replies

	account    *account // nil unless the client was admitted
	rights     rightsCache
	auditSlots chan struct{} // holds a value for each audit event that is being written
	browseSlot chan struct{} // holds a value while a page of messages is being read
	jobs       jobs
}

// issuance has the fields of [machine.Caller] that only a person has.
type issuance struct {
	issuer       string
	issuerMillis int64
	issuerKey    [32]byte
	account      [8]byte
}

// reportFailure returns the failure that the client receives for err, and reports it to the metrics, the log and the
// audit log. g is the group that the request was for. It supplies the leader hint.
func (c *caller) reportFailure(g Group, err error) *wire.Failure {
	c.reportIfDenied(err)
	f := c.server.toFailure(g, err)
	c.reportRefusal(f.Code, f.Detail, 1)
	return f
}

// credential returns the properties of the caller that its permissions depend on.
func (c *caller) credential() machine.Caller {
	return machine.Caller{
		Principal: c.principal, IssuedMillis: c.issuedMillis, Key: c.tlsKey, Address: c.address,
		Issuer: c.issuance.issuer, IssuerMillis: c.issuance.issuerMillis, IssuerKey: c.issuance.issuerKey,
		Account: c.issuance.account,
	}
}

func (c *caller) role() machine.Role { return c.server.control.Grants().RoleOf(c.credential()) }

// isOperator reports whether the caller has an operator's certificate, or is a person with that role.
func (c *caller) isOperator() bool { return c.role() == machine.RoleOperator }

// isVerifier reports whether the caller is a viewer that may record the result of verifying a backup.
func (c *caller) isVerifier() bool {
	return c.certificate != nil && c.certificate.Role() == pki.Verifier
}

// hasRole reports whether the caller may see what only operators and viewers may see.
func (c *caller) hasRole() bool { return c.role() != machine.RoleNone }

// checkNotBlocked returns an error if a block revokes the caller's certificate, its address is outside its address
// rule, or its account was removed.
func (c *caller) checkNotBlocked() error {
	grants := c.server.control.Grants()
	block, blocked := grants.BlockOf(c.credential())
	switch {
	case !isShutOut(grants, c.credential()):
		return nil
	case !c.server.control.Fresh(): // the block or the rule may have been removed
		return errStale
	case blocked && c.issuance.issuer != "":
		return &hinted{refusal(wire.CodeUnauthenticated, "%s is blocked", block.Subject), "Ask an operator"}
	case c.issuance.issuer != "" && !c.hasRole():
		return &hinted{refusal(wire.CodeUnauthenticated, "%s has signed in with an account that was removed or reset",
			c.principal), "Ask an operator for a new invitation"}
	case blocked && block.BeforeMillis == 0:
		return &hinted{refusal(wire.CodeUnauthenticated, "%s is blocked: the key of this certificate was revoked",
			c.principal), "Deploy the newest credentials file or certificate to this host"}
	case !blocked: // A thief must not learn the ranges.
		hint := "An operator can list the allowed ranges with: sealmq address ls " + c.principal
		if c.isOperator() {
			hint = "Another operator can change the rule. To create one, run this with an unused name where the CAs " +
				"are: sealmq id new NAME --operator"
		}
		err := refusal(wire.CodeUnauthenticated, "%s may not connect from %s", c.principal, c.address)
		return addressDenial{&hinted{err, hint}}
	}
	return refusal(wire.CodeUnauthenticated, "%s is blocked: its certificates issued before %s are refused, and "+
		"this certificate was issued at %s according to the machine that signed it", c.principal,
		formatUnixMillis(block.BeforeMillis), formatUnixMillis(c.issuedMillis))
}

// addressDenial is the error for a caller outside its address ranges.
type addressDenial struct{ error }

func (m addressDenial) Unwrap() error { return m.error }

// logRefused logs why the caller's connection is refused. The line names the principal only if names are logged.
func (c *caller) logRefused(reason error) {
	if c.principal != "" && !c.server.o.LogNames {
		reason = errors.New(strings.Replace(reason.Error(), ": "+c.principal+" ", ": the client ", 1))
	}
	c.server.logRefusedConn(c.remote, reason)
}

// checkClusterOpen rejects the caller if the cluster was restored and is not open yet. The restore may have brought
// back permissions that had been removed, so only an operator whose certificate was issued after the restore has
// access. People never have, because their certificates are always new.
func (c *caller) checkClusterOpen() error {
	s := c.server
	restored := wire.RestoredAt(s.node.Incarnation())
	if restored.IsZero() || !s.o.Backups.Closed() || isOperator(c.principal) && c.issuedMillis >= restored.UnixMilli() {
		return nil
	}
	return &hinted{
		refusal(wire.CodeUnavailable,
			"the cluster was restored from a backup and is closed until an operator runs: sealmq backup open"),
		"Only the operator that the restore created can open the cluster. Try again when it is open",
	}
}

// reportIfDenied reports an error to the log and the audit log if the error is a missing permission.
func (c *caller) reportIfDenied(err error) {
	var lacks, resource string
	if d, ok := errors.AsType[*denial](err); ok {
		lacks, resource = d.actions.String(), d.resource
	} else if _, ok := errors.AsType[addressDenial](err); ok {
		lacks = "address"
	} else if r, ok := errors.AsType[*requestError](err); ok && r.code == wire.CodePermissionDenied {
		lacks = r.detail
	} else if ok && r.code == wire.CodeUnauthenticated {
		lacks = "blocked"
	} else {
		return
	}
	s := c.server
	act := audit.Act{Principal: c.principal, Kind: audit.Refused, Count: 1, Detail: lacks}
	if wire.CheckName(resource) == nil {
		act.Mailbox = audit.NameHash(resource)
	}
	s.refusals.add(act)
	line := []any{"right", lacks}
	if s.o.LogNames {
		line = append(line, "principal", c.principal, "mailbox", resource)
	}
	s.repeated.Write(slog.LevelInfo, "denied "+lacks, "permission denied", line...)
}

// remedies tells operators what to do about a rejected request. Routine codes, such as not_leader or exists, have no
// entry. [caller.reportIfDenied] logs missing permissions.
var remedies = map[wire.Code]string{
	wire.CodeFull: "check for a full disk with sealmq status, for a full mailbox with sealmq mailbox " +
		"show, and for a storage quota with sealmq quota ls; otherwise see limits.share",
	wire.CodeOverloaded:   "if this persists, slow this client down or raise the node's limits",
	wire.CodeRateLimited:  "slow this client down, or change its rate limit: see sealmq grant ls",
	wire.CodePaused:       "the mailbox is paused: see sealmq mailbox set --help",
	wire.CodeTooLarge:     "send smaller messages, or raise limits.body or the limit of the mailbox",
	wire.CodeClockSkew:    "correct the clock of this client's host",
	wire.CodeIDTooOld:     "check the clock of this client's host, and how long the client retries a send",
	wire.CodeIDConflict:   "the first message was stored; only a different message needs a new idempotency key",
	wire.CodeNoKey:        "start the service that owns the mailbox, so that it publishes new keys",
	wire.CodePlainRefused: "this client must encrypt its messages end to end",
	wire.CodeUnsupported:  "this client is newer than the cluster: see sealmq upgrade status",
	wire.CodeBadRequest:   "fix this client: the error that it received describes the problem",
}

// reportRefusal counts rejected requests or items. If the code has a remedy, it logs the client and the remedy. The log
// line is throttled for each code.
func (c *caller) reportRefusal(code wire.Code, detail string, count int) {
	s := c.server
	s.metrics.failureCounter(code).Add(float64(count))
	remedy, ok := remedies[code]
	if !ok {
		return
	}
	line := []any{"code", code.String(), "remote", c.remote.String(), "do", remedy}
	if detail != "" && (s.o.LogNames || waitHelps(code)) { // other details may repeat what the client has sent
		line = append(line, "reason", detail)
	}
	if s.o.LogNames {
		line = append(line, "principal", c.principal)
	}
	s.repeated.Write(slog.LevelInfo, code.String(), "request refused", line...)
}

// listingPace returns a new throttle for a listing of the caller.
func (c *caller) listingPace() *pace { return &pace{c, listingPart, maxStretchCharge, time.Now()} }

// batchPace returns a new throttle for the caller's work on a large batch of mailboxes.
func (c *caller) batchPace() *pace { return &pace{c, batchPart, maxPieceCharge, time.Now()} }

// renewRate is how many bytes of keys a principal may store while a disk is nearly full.
var renewRate = storage.Rate{Count: 1 << 20, PerSeconds: 3600}

// mayStoreKeys is [Server.mayStore] for the keys of a mailbox. If the mailbox already has keys, a limited rate is
// allowed even when a disk is nearly full. An owner renews its keys before it receives, and receiving frees disk space.
func (c *caller) mayStoreKeys(g Group, mb *storage.Mailbox, bytes int) error {
	err := c.server.mayStore(g)
	if err == nil || mb.KeyVersion == 0 {
		return err
	}
	a, now := c.account, c.server.rig.Now()
	cost, burst := bucketCost(max(bytes, 1<<10), renewRate)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.renewed.waitTime(now, cost, burst) > 0 {
		return err
	}
	a.renewed.consume(now, cost)
	return nil
}

// reserveGrant counts a new grant against the principal's quota until release is called. Operators have no quota,
// because freeing disk space may require a grant.
func (c *caller) reserveGrant(add *machine.GrantAdd) (release func(), err error) {
	if c.isOperator() || c.server.control.Grants().Same(add) != nil {
		return func() {}, nil
	}
	if err := c.server.mayStore(c.server.control); err != nil {
		return nil, err
	}
	most, underWay := c.server.o.Share.Of(machine.MaxGrants), &c.account.grants
	if int(underWay.Add(1))+c.server.control.Grants().GivenBy(c.principal) > most {
		underWay.Add(-1)
		return nil, refusal(wire.CodeFull, "this principal has reached its quota of %d grants: remove some, use "+
			"wildcards, or raise limits.share", most)
	}
	return func() { underWay.Add(-1) }, nil
}

// chargeRateLimits charges the session headers and imported messages of a request to the rate limits of the caller's
// grants. If the limits do not allow all of them, it charges nothing and returns an error.
func (c *caller) chargeRateLimits(mb *storage.Mailbox, inits [][]byte, imported []wire.StoredItem) error {
	grants := c.server.control.Grants().AppendLimiting(nil, c.principal, mb.Name)
	if len(grants) == 0 {
		return nil
	}
	var all []charge
	for _, init := range inits {
		all = append(all, charge{key: paidKey{mb.ID, wire.SessionID(mb.ID, init), paidSession}, bytes: len(init)})
	}
	for i := range imported {
		key := paidKey{mailbox: mb.ID, of: paidImport}
		binary.BigEndian.PutUint64(key.id[:], imported[i].Seq)
		all = append(all, charge{key: key, bytes: len(imported[i].Body)})
	}
	if wait := c.account.chargeIfAllowed(grants, c.server.rig.Now(), all); wait > 0 {
		return grantRateError(wait)
	}
	return nil
}
