package mailboxkeys

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

const (
	// renewAtOnce is how many mailboxes are renewed at a time.
	renewAtOnce = 4
	// keylessGrace is how long whoever is creating a mailbox has to publish keys, with a policy of its choice.
	keylessGrace = 2 * time.Second
)

// patternVisit says when the keys of a pattern's mailboxes were last looked at.
type patternVisit struct {
	at          time.Time
	incarnation uint64
}

// BeginVisit reports whether it is time to look at the keys of a pattern's mailboxes. If so, it records the visit, and
// the caller must call [Renewer.RenewPattern].
func (r *Renewer) BeginVisit(pattern string) bool {
	now := patternVisit{r.host.Now(), r.owner.nodes.Incarnation()}
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.visits, func(_ string, v patternVisit) bool {
		return v.incarnation != now.incarnation || now.at.Sub(v.at).Abs() >= CheckEvery
	})
	if _, recent := r.visits[pattern]; recent {
		return false
	}
	r.visits[pattern] = now
	return true
}

// forgetVisit undoes BeginVisit, so that its next call for the pattern returns true.
func (r *Renewer) forgetVisit(pattern string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.visits, pattern)
}

// RenewPattern renews the due keys of the client's mailboxes that match a pattern, and calls each with the results.
// A mailbox that is not due costs no request and no file access.
func (r *Renewer) RenewPattern(ctx context.Context, pattern string, each func(name string, err error)) error {
	prefix := pattern[:strings.IndexAny(pattern+">", "*>")]
	after := prefix
	if prefix == pattern {
		after = prefix[:len(prefix)-1]
	}
	renew := func(items []wire.KeyRecordItem) {
		for i, err := range r.renewDue(ctx, items) {
			if err != nil && (errs.As(err).Retryable || ctx.Err() != nil) {
				r.forgetVisit(pattern)
			}
			if !errs.Is(err, errs.CodeNotFound) {
				each(items[i].Name, err)
			}
		}
	}
	var keyless []wire.KeyRecordItem
	for more := true; more; {
		page, err := r.host.ListRecords(ctx, after, RecordsPerPage)
		if err != nil {
			r.forgetVisit(pattern)
			return err
		}
		var items []wire.KeyRecordItem
		for _, item := range page.Items {
			switch {
			case !wire.Matches(pattern, item.Name):
			case item.RecordVersion == 0:
				keyless = append(keyless, wire.KeyRecordItem{Name: item.Name})
			default:
				items = append(items, item)
			}
		}
		renew(items)
		more, after = page.Next > after && page.Next < prefix+"\xff", page.Next
	}
	if len(keyless) > 0 {
		beat.Sleep(ctx, keylessGrace)
		renew(keyless)
	}
	return nil
}

// renewDue renews, a few at a time, the keys of the listed mailboxes that may be due. It returns an error or nil for
// each item.
func (r *Renewer) renewDue(ctx context.Context, items []wire.KeyRecordItem) []error {
	results := make([]error, len(items))
	places := make(chan struct{}, renewAtOnce)
	var all sync.WaitGroup
	for i, item := range items {
		// The record only says where to look. The keeper asks for it again, and checks it.
		record, err := envelope.ParseKeyRecord(item.Record)
		if err == nil && !r.owner.mayBeDue(record, item.Extension()) {
			continue
		}
		places <- struct{}{}
		all.Go(func() {
			results[i] = r.host.RenewMailbox(ctx, item.Name)
			<-places
		})
	}
	all.Wait()
	return results
}
