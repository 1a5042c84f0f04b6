package names

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/internal/org"
)

// SignedSince returns when the organisation first signed the key of a claim, or the predecessor by which the claim is
// valid. It is zero if the organisation does not sign the claim at present.
func (d *Directory) SignedSince(ctx context.Context, claim *pinstore.Claim) (time.Time, *errs.Error) {
	q, err := d.newLookup(claim.Name, "")
	if err != nil || !q.ofName.known {
		return time.Time{}, err
	}
	judge := func(keys []*org.Statement) org.Verdict {
		return org.Judge(keys, claim.Name, claim.Keys(), d.host.Now())
	}
	q.enough = func(keys, _ []*org.Statement) bool { return judge(keys).SignsKey(claim.Key) }
	keys, _, failed := d.findStatements(ctx, q)
	if failed != nil && failed.Retryable {
		return time.Time{}, failed
	}
	if signed := judge(keys).Signed; signed != nil {
		return signed.Since, nil
	}
	return time.Time{}, nil
}
