package mailboxkeys

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/wire"
)

// renewerEvery is how often a client looks at the keys of the mailboxes that it has created or ensured.
const renewerEvery = 24 * time.Hour

// RecordsPerPage is how many key records are asked for at a time.
const RecordsPerPage = 256

// RenewerHost is the client, as a [Renewer] sees it.
type RenewerHost interface {
	Now() time.Time
	// Schedule has check called once in CheckEvery until the client is closed. It does not block.
	Schedule(check func(context.Context) (finished bool))
	// ListRecords returns a page of the principal's mailboxes with their key records.
	ListRecords(ctx context.Context, after string, limit int) (wire.KeyLookupReply, error)
	// RenewMailbox renews the keys of a mailbox if they are due, and returns an error if they are still due afterwards.
	RenewMailbox(ctx context.Context, name string) error
}

// Renewer renews the keys of the mailboxes that a client has created or ensured, so that they stay open for senders
// while nobody receives from them. On request, it also renews the mailboxes that match a pattern.
type Renewer struct {
	owner *Owner
	host  RenewerHost

	listed atomic.Pointer[dueListing]

	turn sync.Mutex // for due, and held during a look
	due  time.Time

	mu     sync.Mutex
	names  map[string]bool         // nil until the renewer runs
	visits map[string]patternVisit // by pattern
}

// NewRenewer returns a renewer, which starts with its first mailbox.
func NewRenewer(owner *Owner, host RenewerHost) *Renewer {
	return &Renewer{owner: owner, host: host, visits: map[string]patternVisit{}}
}

// Add makes the renewer look after a mailbox.
func (r *Renewer) Add(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.names == nil {
		r.names, r.due = map[string]bool{}, r.host.Now().Add(renewerEvery)
		r.host.Schedule(r.renewIfDue)
	}
	r.names[name] = true
}

// Forget undoes Add.
func (r *Renewer) Forget(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.names, name)
}

// takeNames returns the sorted names, and forgets them.
func (r *Renewer) takeNames() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	names := slices.Sorted(maps.Keys(r.names))
	clear(r.names)
	return names
}

// renewIfDue renews the keys that are due, if it is time to look. It forgets the mailboxes that the principal no longer
// has. It reports whether it has finished. Otherwise the next call looks again.
func (r *Renewer) renewIfDue(ctx context.Context) (finished bool) {
	r.turn.Lock()
	defer r.turn.Unlock()
	began := r.host.Now()
	if began.Before(r.due) && r.due.Sub(began) <= renewerEvery { // Otherwise the clock was set back.
		return true
	}
	finished = true
	for left, after := r.takeNames(), ""; len(left) > 0; {
		after = max(after, left[0][:len(left[0])-1]) // This skips most other mailboxes of the principal.
		page, err := r.host.ListRecords(ctx, after, min(len(left)+fewOthers, RecordsPerPage))
		if err != nil {
			for _, name := range left {
				r.Add(name)
			}
			r.logFailure(ctx, err)
			return false
		}
		finished = r.renewListed(ctx, page.Items, left) && finished
		if page.Next <= after {
			break
		}
		after = page.Next
		passed, _ := slices.BinarySearch(left, after+"\x00")
		left = left[passed:]
	}
	if finished {
		r.due = began.Add(renewerEvery)
	}
	return finished
}

// fewOthers is the room in a page for mailboxes that the renewer does not look after.
const fewOthers = 16

// renewListed renews those of the listed mailboxes that have one of the sorted names. It leaves a mailbox without keys
// to whoever is creating it, who chooses its policy.
func (r *Renewer) renewListed(ctx context.Context, items []wire.KeyRecordItem, names []string) (finished bool) {
	items = slices.DeleteFunc(items, func(item wire.KeyRecordItem) bool {
		_, wanted := slices.BinarySearch(names, item.Name)
		if wanted {
			r.Add(item.Name)
		}
		return !wanted || item.RecordVersion == 0
	})
	var failure error
	finished = true
	for _, err := range r.renewDue(ctx, items) {
		if err != nil && !errs.Is(err, errs.CodeNotFound) {
			failure, finished = err, finished && !errs.As(err).Retryable
		}
	}
	if failure != nil {
		r.logFailure(ctx, failure)
	}
	return finished
}

func (r *Renewer) logFailure(ctx context.Context, err error) {
	if ctx.Err() == nil {
		r.owner.log.Warn("cannot renew the keys of a mailbox", "error", pinstore.Nameless(err))
	}
}
