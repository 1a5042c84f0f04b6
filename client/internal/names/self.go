package names

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// CheckSendingKey returns an error if receivers would refuse new messages, because the organisation has replaced the
// client's key. During the overlap, it returns when that will be so by this machine's clock. Without enforced names,
// each receiver's pins decide, and a sender cannot know them.
//
// margin is how much later than its sealing, by this machine's clock, the nodes may date a message.
func (d *Directory) CheckSendingKey(ctx context.Context, margin time.Duration) (until time.Time, _ *errs.Error) {
	self := d.ownClaim()
	q, err := d.newLookup(self.Name, "")
	if err != nil || !q.ofName.enforced || wire.CheckPrincipal(self.Name) != nil {
		return time.Time{}, err
	}
	q.enough = func(_, _ []*org.Statement) bool { return true }
	keys, _, failed := d.findStatements(ctx, q)
	if len(keys) == 0 && failed != nil && failed.Retryable {
		return time.Time{}, failed
	}
	now := d.host.Now()
	v, _ := d.judgeEnforcedName(keys, &self, now)
	if !v.Other || v.Until.IsZero() {
		return time.Time{}, nil
	}
	// Receivers go by the time at which the nodes have stored a message.
	until = v.Until.Add(-margin)
	if now.Before(until) {
		return until, nil
	}
	// This must not wrap pinstore.ErrUnsigned, for which a topic would only skip the subscriber.
	e := errs.New(errs.CodeKeyChanged, nil,
		"the organisation has replaced this identity's key, so receivers would refuse the message")
	e.Hint = "Deploy the service's current credentials file or identity.key to this host, and restart the program"
	return time.Time{}, e
}

// FindOwnExpiry returns when the client's signed name has expired, or zero if it has not or names are not enforced. It
// goes by what [Directory.CheckSendingKey] has looked up.
func (d *Directory) FindOwnExpiry() time.Time {
	self, now := d.ownClaim(), d.host.Now()
	q, err := d.newLookup(self.Name, "")
	v := org.Judge(d.updateName(q, nil).keys, self.Name, self.Keys(), now)
	if err != nil || !q.ofName.enforced || v.Other || now.Before(v.Until) {
		return time.Time{}
	}
	return v.Until
}

// CheckOwnName returns the error with which receivers refuse the client's messages, if they enforce signed names as it
// does. Otherwise it returns when the client's signed name expires, if that is soon.
func (d *Directory) CheckOwnName(ctx context.Context) (ends time.Time, _ *errs.Error) {
	self := d.ownClaim()
	q, refused := d.newLookup(self.Name, "")
	if refused != nil || !q.ofName.enforced {
		return ends, refused
	}
	found, refused := d.judgeOwner(ctx, q, &self, false)
	if refused != nil {
		return ends, refused
	}
	return found.EndingAt(d.host.Now()), nil
}

// FindOwnSignedKeys returns the keys that were ever signed for the client's name, as far as it can find that out now.
func (d *Directory) FindOwnSignedKeys(ctx context.Context) (keys [][32]byte) {
	signed, _ := d.findOwnStatements(ctx, true)
	for _, s := range signed {
		keys = append(keys, s.Key)
	}
	return keys
}
