package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/names"
)

// A publish need not wait for its listing to begin with the subscribers that it has just had. Only the fresh listing
// says who must get the message, so no result is reported before it has arrived.

const (
	// earlyWithin is how old a list may be for copies to be sent early, and earlyMailboxes how long.
	earlyWithin    = time.Second
	earlyMailboxes = 500
	// recentTopics limits the lists that a client remembers.
	recentTopics = 256
)

// recentLists has the newest list of each topic to which the client has just published.
type recentLists struct {
	mu      sync.Mutex
	byTopic map[string]subscriberList
}

// find returns the list of a topic, or an empty list unless that is recent.
func (l *recentLists) find(topic string, now time.Time) subscriberList {
	l.mu.Lock()
	defer l.mu.Unlock()
	if list := l.byTopic[topic]; list.isRecent(now) {
		return list
	}
	return subscriberList{}
}

// replace remembers the list of a topic. An empty or a long list only forgets the earlier one.
func (l *recentLists) replace(topic string, list subscriberList, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.byTopic, topic)
	if len(l.byTopic) >= recentTopics {
		maps.DeleteFunc(l.byTopic, func(_ string, old subscriberList) bool { return !old.isRecent(now) })
	}
	if len(list.names) == 0 || len(list.names) > earlyMailboxes || len(l.byTopic) >= recentTopics {
		return
	}
	if l.byTopic == nil {
		l.byTopic = map[string]subscriberList{}
	}
	l.byTopic[topic] = list
}

func (l subscriberList) isRecent(now time.Time) bool { return now.Sub(l.began).Abs() < earlyWithin }

// listWhileSending returns a fresh list of a topic's mailboxes. If there is a recent one, its copies leave meanwhile.
func (f *fanout) listWhileSending(ctx context.Context, topic string) (subscriberList, error) {
	c := f.c
	recent := c.recentLists.find(topic, c.now())
	if len(recent.names) > 0 {
		if err := f.begin(ctx); err != nil {
			return subscriberList{}, err
		}
		f.sendEarly(ctx, recent)
	}
	fresh, err := c.listSubscribers(ctx, topic)
	if err != nil {
		return fresh, err
	}
	c.recentLists.replace(topic, fresh, c.now())
	if len(recent.names) > 0 || len(fresh.names) == 0 {
		return fresh, nil
	}
	return fresh, cmp.Or(f.checkMessage(ctx, nil), f.begin(ctx)) // A lazy client knows the cluster's limits only now.
}

// sendEarly queues a copy for each mailbox of a recent list that needs no lookup.
func (f *fanout) sendEarly(ctx context.Context, recent subscriberList) {
	f.listed = recent.byName
	f.countOpen(len(recent.names))
	remembered := names.WithoutFetching(ctx)
	for _, name := range recent.names {
		r := f.newRecipient(name)
		r.isEarly = true
		if r.box != nil && r.tryQueueCopy(remembered) {
			f.early = append(f.early, r)
		}
	}
	f.countOpen(len(f.early) - len(recent.names))
}

// sendToListed gives each mailbox of the fresh list the message, unless its early copy is stored or may be. It returns
// the results by name. They include the early copies that are stored in a mailbox which the list no longer has.
func (f *fanout) sendToListed(ctx context.Context, fresh subscriberList) []FanoutResult {
	f.listed = fresh.byName
	byName := make(map[string]*recipient, len(fresh.names))
	for _, r := range f.early {
		byName[r.name] = r
	}
	var to []*recipient
	for _, name := range fresh.names {
		if byName[name] == nil {
			byName[name] = f.newRecipient(name)
			to = append(to, byName[name])
		}
	}
	f.start(ctx, to)
	f.awaitResults(ctx, func(r *recipient) {
		now, isListed := fresh.byName[r.name]
		switch {
		case !r.isEarly:
			r.takePriorResult()
			f.reportResult(r)
		case r.mayBeStored() && (!isListed || now.id == r.listed.id):
			f.reportResult(r)
		case isListed:
			byName[r.name] = f.sendAgain(ctx, r)
		default:
			delete(byName, r.name)
		}
	})
	if len(byName) == len(fresh.names) {
		return f.listResults(fresh.names, byName)
	}
	return f.listResults(slices.Sorted(maps.Keys(byName)), byName)
}

// sendAgain follows an early copy that was refused, or that went to another mailbox than the fresh list has.
func (f *fanout) sendAgain(ctx context.Context, early *recipient) *recipient {
	r := f.newRecipient(early.name)
	if early.mayBeStored() {
		r.prior = early
	} else if e := errs.As(early.err); e.Retryable {
		r.last = e // It explains a deadline that has passed meanwhile.
	}
	f.start(ctx, []*recipient{r})
	return r
}

// errSameMailbox ends a recipient whose mailbox is the one that its early copy went to, whatever the listing has said.
var errSameMailbox = errors.New("the mailbox has had its copy")

// takePriorResult makes the failure of a recipient allow for its early copy.
func (r *recipient) takePriorResult() {
	switch {
	case r.prior == nil || r.err == nil:
	case errors.Is(r.err, errSameMailbox):
		r.sent, r.err, r.shared = r.prior.sent, r.prior.err, false
	default:
		r.err = errs.WithOutcome(errs.As(r.err), true)
	}
}

// failPublish returns the result of a publish without recipients, all of whose copies have ended. cause promises that
// nothing was sent, so it is replaced if one of them may be stored.
func (f *fanout) failPublish(topic string, p Published, cause error) (Published, error) {
	f.c.recentLists.replace(topic, subscriberList{}, f.c.now())
	isInDoubt := func(r FanoutResult) bool { return errs.As(r.Err).Outcome == Unknown }
	if !slices.ContainsFunc(f.early, (*recipient).mayBeStored) && !slices.ContainsFunc(p.Skipped, isInDoubt) {
		return p, cause
	}
	was := errs.As(cause)
	if was.Retryable || was.Code == CodeClosed {
		return p, errs.WithOutcome(was, true)
	}
	e := errs.New(CodeUnavailable, nil, "the topic's subscribers have changed, and earlier ones may have the message")
	e.Outcome = Unknown
	e.Hint = "Repeat the call with the same idempotency key. It is likely to fail with " + string(was.Code)
	return p, e
}
