package names

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/internal/org"
)

// FindSigningTime returns since when the organisation signs a key for the client's name, as far as it can find that
// out now.
func (d *Directory) FindSigningTime(ctx context.Context, key [32]byte) (since time.Time, found bool) {
	signed, _ := d.findOwnStatements(ctx, true)
	if i := slices.IndexFunc(signed, func(s *org.Statement) bool { return s.Key == key }); i >= 0 {
		return signed[i].Since, true
	}
	return time.Time{}, false
}

// CheckSoleSuccessor returns an error if the organisation has replaced the client's key with any but a later one.
// Receivers take a second successor of one key for a theft, and block the name.
func (d *Directory) CheckSoleSuccessor(ctx context.Context, later ...[32]byte) error {
	signed, failed := d.findOwnStatements(ctx, false)
	if failed != nil && failed.Retryable {
		return failed
	}
	self := d.ownClaim()
	if v := org.Judge(signed, self.Name, append(self.Keys(), later...), d.host.Now()); !v.Other || !v.EverSigned() {
		return nil
	}
	e := errs.New(errs.CodeKeyChanged, nil, "the organisation has already replaced this identity's key")
	e.Hint = "Use the service's current credentials file or identity.key. If that is lost, see " +
		"docs/operating/service-keys.md#a-lost-identity"
	return e
}

func (d *Directory) findOwnStatements(ctx context.Context, cached bool) ([]*org.Statement, *errs.Error) {
	q, err := d.newLookup(d.host.Identity().Name(), "")
	if err != nil || !q.ofName.known || d.Offline {
		return nil, err
	}
	q.enough = func(_, _ []*org.Statement) bool { return cached }
	signed, _, failed := d.findStatements(ctx, q)
	return signed, failed
}
