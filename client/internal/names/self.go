package names

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/sys/shell"
)

// CheckSendingKey returns an error if receivers would refuse new messages, because the organisation has replaced the
// client's key. During the overlap, it returns when that will be so by this machine's clock.
//
// margin is how much later than its sealing, by this machine's clock, the nodes may date a message.
func (d *Directory) CheckSendingKey(ctx context.Context, margin time.Duration) (until time.Time, _ *errs.Error) {
	self := d.ownClaim()
	q, err := d.newLookup(self.Name, "")
	if err != nil || !q.ofName.known {
		return time.Time{}, err
	}
	q.enough = func(_, _ []*org.Statement) bool { return true }
	keys, _, failed := d.findStatements(ctx, q)
	if len(keys) == 0 && failed != nil && failed.Retryable {
		return time.Time{}, failed
	}
	now := d.host.Now()
	v, _ := d.judgeName(keys, &self, now)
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

// FindOwnExpiry returns when the client's signed name has expired, or zero if it has not. It goes by what
// [Directory.CheckSendingKey] has looked up.
func (d *Directory) FindOwnExpiry() time.Time {
	self, now := d.ownClaim(), d.host.Now()
	q, err := d.newLookup(self.Name, "")
	v := org.Judge(d.updateName(q, nil).keys, self.Name, self.Keys(), now)
	if err != nil || v.Other || now.Before(v.Until) || v.Since.Equal(org.UnknownSince) {
		return time.Time{}
	}
	return v.Until
}

// CheckOwnSignature returns an error if no organisation has ever signed the client's key, so that no receiver would
// open its message. An expired name passes, because a renewal opens the messages that were sent meanwhile. A
// signature for stored mail only does not.
func (d *Directory) CheckOwnSignature(ctx context.Context, owner *pinstore.Claim) *errs.Error {
	m, err := d.host.Membership()
	switch {
	case err != nil:
		return err
	case m == nil:
		return errs.New(errs.CodePermissionDenied, nil, "only a service can send")
	case owner != nil && d.isSelf(owner):
		return nil
	}
	self := d.ownClaim()
	q, err := d.newLookup(self.Name, "")
	if err != nil {
		return err
	}
	if m.Name != nil && self.HasHadKey(m.Name.Subject, m.Name.Key) {
		return nil // The nodes may still be storing that statement.
	}
	isOwn := func(s *org.Statement) bool {
		return self.HasHadKey(s.Subject, s.Key) && !s.Since.Equal(org.UnknownSince)
	}
	if slices.ContainsFunc(d.updateName(q, nil).keys, isOwn) {
		return nil
	}
	ctx, stop := context.WithTimeout(ctx, LookupTimeout)
	defer stop()
	shown, failed := d.host.FetchStatements(ctx, self.Name, "")
	if failed != nil {
		return errs.As(failed)
	}
	for _, b := range shown { // Receivers may believe another organisation about this name, and verify for themselves.
		if s, err := org.ParseAny(b); err == nil && isOwn(s) {
			return nil
		}
	}
	// This must not wrap pinstore.ErrUnsigned, for which a topic would only skip the subscriber.
	e := errs.New(errs.CodeKeyChanged, nil,
		"the organisation has not signed this identity's key, so receivers would refuse the message")
	e.Hint = fmt.Sprintf("Sign it in place of any other key, where the organisation's key is: sealmq org sign %s %x",
		shell.Quote(self.Name), self.Key)
	return q.ofName.explain(e)
}

// CheckOwnName returns the error with which receivers refuse the client's messages. Otherwise it returns when the
// client's signed name expires, if that is soon.
func (d *Directory) CheckOwnName(ctx context.Context) (ends time.Time, _ *errs.Error) {
	self := d.ownClaim()
	q, refused := d.newLookup(self.Name, "")
	if refused != nil || !q.ofName.known {
		return ends, refused
	}
	found, refused := d.judgeOwner(ctx, q, &self)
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
