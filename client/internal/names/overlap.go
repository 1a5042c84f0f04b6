package names

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/internal/org"
)

// The overlap of a replaced key ends a day after its successor was signed, or a day after the client first saw that
// statement, whichever is earlier. A wrong clock at the organisation thus cannot prolong it.

// noteEarlySightings records the signed names in an answer that are dated in the future.
func (d *Directory) noteEarlySightings(ctx context.Context, answer []*org.Statement, now time.Time) {
	for _, s := range answer {
		if s.Kind == org.Name && s.Since.After(now) {
			_ = d.Pins.NoteSighting(ctx, s.Subject, s.Key, now) // A full disk must not stop the mail.
		}
	}
}

// judgeName is [org.Judge] with the rule above. successor is the key that was signed next, or zero.
func (d *Directory) judgeName(keys []*org.Statement, claim *pinstore.Claim, now time.Time,
) (v org.Verdict, successor [32]byte) {
	v = org.Judge(keys, claim.Name, claim.Keys(), now)
	var next *org.Statement
	for _, s := range keys {
		if !v.Until.IsZero() && s.Since.After(v.Since) && (next == nil || s.Since.Before(next.Since)) {
			next = s
		}
	}
	if next == nil {
		return v, successor
	}
	seen, found := d.Pins.FindSighting(claim.Name, next.Key)
	if !found {
		seen = now
	}
	v.Until = earlier(v.Until, seen.Add(org.Overlap))
	return v, next.Key
}

// extendOwnOverlap applies a late signature to a former key of the client itself. It asks the cluster only once the
// overlap would have ended.
func (d *Directory) extendOwnOverlap(ctx context.Context, a pinstore.Acceptance, sender, self *pinstore.Claim,
) pinstore.Acceptance {
	if d.host.Now().Add(statementsFresh).Before(a.Until) {
		return a
	}
	claim, failed := d.collectEvidence(ctx, sender)
	if failed != nil {
		a.Late = failed
		return a
	}
	return claim.ExtendOwnOverlap(a, self)
}
