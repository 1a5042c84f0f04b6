package workload

import (
	"context"
	"errors"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	grantRemoved     = world.Declare("request denied after its grant was removed")
	principalBlocked = world.Declare("request denied after a block")
	addressRefused   = world.Declare("request denied by an address rule")
	revocationKept   = world.DeclareRare("revocation kept by a restore")
)

// guestName is a service that only looks at mailboxes. Its access is granted and revoked again and again.
const guestName = "guest"

// guestElsewhere ties the guest to addresses that no simulated host has.
var guestElsewhere = admin.AddressChange{
	Subject: guestName, Ranges: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")},
}

// accessState is the access of the guest.
type accessState struct {
	grant       admin.GrantID
	allowed     bool // it has the grant, is not blocked and has no address rule
	blocked     bool
	revocations int
}

// changeAccess gives the guest access, and revokes it in turn by a block, by removing its grant and by tying it to
// other addresses. Sometimes it then gives the access back.
func (t *turn) changeAccess() {
	a := &t.operator.access
	if !a.allowed && !t.allowGuest() {
		return
	}
	guest, err := t.world.Identity(guestName).Connect(t.ctx)
	if !t.must("connecting the guest", err) {
		return
	}
	defer guest.Close()
	if !t.repeat("using a grant", func(ctx context.Context) error { return t.look(ctx, guest) }) {
		return
	}
	act, event := "grant_remove", grantRemoved
	switch (uint64(a.revocations) + t.world.Seed) % 3 {
	case 0:
		act, event = "block", principalBlocked
	case 1:
		act, event = "address_add", addressRefused
	}
	a.allowed, a.blocked = false, act == "block"
	var before time.Time
	a.revocations++
	if !t.repeat(act, func(ctx context.Context) (err error) {
		if a.blocked {
			before, _, err = t.admin().Block(ctx, guestName)
		} else if act == "address_add" {
			_, _, err = t.admin().AddAddresses(ctx, guestElsewhere)
		} else if _, err = t.admin().RemoveGrant(ctx, a.grant); errors.Is(err, client.CodeNotFound) {
			// An earlier attempt has removed it, but has not waited for the other nodes.
			world.Sleep(t.ctx, staleRights)
			return nil
		}
		return err
	}) {
		return
	}
	t.audited(act)
	issued, err := pki.ReadCertificate(filepath.Join(t.world.Identity(guestName).Dir, "client.crt"))
	if !t.must("reading the guest's certificate", err) {
		return
	}
	if a.blocked && !issued.Issued.Before(before) { // The cluster's time is behind, or the certificate is brand new.
		t.allowGuest()
		return
	}
	if t.denied(guest, "after "+act) {
		t.world.Count(event)
	}
	if t.chance(33) {
		t.allowGuest()
	}
}

// staleRights is how long a node that has lost contact with the control group keeps serving, with a margin.
const staleRights = 12 * time.Second

// allowGuest creates the guest if necessary, unblocks it and gives it its grant.
func (t *turn) allowGuest() bool {
	a := &t.operator.access
	if t.world.Identity(guestName) == nil {
		if _, err := t.world.NewIdentity(guestName, pki.Service); !t.must("creating the guest", err) {
			return false
		}
	}
	a.allowed = t.unblockGuest() && t.repeat("adding a grant", func(ctx context.Context) error {
		g, _, err := t.admin().EnsureGrant(ctx, admin.GrantSpec{Subject: guestName, Actions: "stat", Resource: ">"})
		a.grant = g.ID
		return err
	})
	return a.allowed
}

// unblockGuest removes the guest's block and its address rule, if it has them.
func (t *turn) unblockGuest() bool {
	t.operator.access.blocked = false
	return t.repeat("unblocking", func(ctx context.Context) error {
		_, err := t.admin().Unblock(ctx, guestName)
		if err == nil || errors.Is(err, client.CodeNotFound) {
			_, _, err = t.admin().RemoveAddresses(ctx, admin.AddressChange{Subject: guestName})
		}
		if errors.Is(err, client.CodeNotFound) {
			return nil
		}
		return err
	})
}

// look makes a request that needs the guest's grant.
func (t *turn) look(ctx context.Context, guest *client.Client) error {
	_, err := guest.ShowMailbox(ctx, t.anyMailbox().name)
	return err
}

// denied fails the schedule if the guest has access. It reports whether a node denied the request; during a fault, the
// request may fail for another reason.
func (t *turn) denied(guest *client.Client, when string) bool {
	ctx, cancel := context.WithTimeout(t.ctx, 3*time.Second)
	defer cancel()
	err := t.look(ctx, guest)
	if err == nil {
		t.world.Failf("the guest still has access %s", when)
	}
	return errors.Is(err, client.CodePermissionDenied) || errors.Is(err, client.CodeUnauthenticated)
}

// checkAccessRestored requires that a revocation which has reached the ledger is still in force after a restore. It
// also requires that the ledger does not repeat a revocation that was undone before the backup.
func (t *turn) checkAccessRestored(atBackup accessState, ledgerComplete bool) {
	a, id := t.operator.access, t.world.Identity(guestName)
	if id == nil {
		return
	}
	guest, err := id.Connect(t.ctx)
	if !t.must("connecting the guest", err) {
		return
	}
	defer guest.Close()
	if a.allowed && a == atBackup {
		t.repeat("using a restored grant", func(ctx context.Context) error { return t.look(ctx, guest) })
	} else if !a.allowed && ledgerComplete && t.denied(guest, "after a restore") {
		t.world.Count(revocationKept)
	}
	t.allowGuest() // The restore may have undone an unblock or a new grant.
}
