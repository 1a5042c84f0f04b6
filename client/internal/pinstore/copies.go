package pinstore

import (
	"slices"
	"time"
)

// JudgeCopy decides about a message that the client's own identity has accepted from a sender, and sealed again at a
// time. The copy does not name the sender's key, so it counts as one of a distrusted key if it could be.
func (p *Store) JudgeCopy(sender string, copied time.Time) error {
	return p.applyRule(func(all *pinned) (pinChange, error) {
		k, _ := all.effectivePin(sender)
		consents := func(d formerKey) bool {
			until, _ := k.consentFor(d.key)
			return !until.IsZero() && !copied.After(until)
		}
		switch {
		case slices.ContainsFunc(k.distrusted, consents):
		case k.Blocked:
			return nil, k.refuseBlocked(&Claim{Name: sender})
		case len(k.distrusted) > 0 && copied.Before(timeOfMinute(k.accepted)):
			return nil, (&Claim{Name: sender, Key: k.distrusted[len(k.distrusted)-1].key}).distrustedError()
		}
		return nil, nil
	})
}
