package mailboxkeys

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// listing is a client whose principal has some mailboxes, of which the nodes list two at a time.
type listing struct {
	*world
	items   []wire.KeyRecordItem // sorted by name
	failure error

	mu      sync.Mutex
	renewed []string
}

// newListing returns mailboxes whose keys are all due, except those of "a.fresh", and a renewer for them.
func newListing(t *testing.T, names ...string) (*listing, *Renewer) {
	l := &listing{world: newWorld()}
	l.visitAfter(t, 0)
	for _, name := range names {
		item := wire.KeyRecordItem{Name: name, RecordVersion: 1}
		if name == "a.fresh" {
			item.Record = surely(l.record.Sign(l.id))
		}
		l.items = append(l.items, item)
	}
	return l, NewRenewer(l.newKeeper().Owner, l)
}

func (l *listing) Schedule(func(context.Context) bool) {}

func (l *listing) ListRecords(_ context.Context, after string, _ int) (page wire.KeyLookupReply, _ error) {
	for _, item := range l.items {
		if item.Name > after && len(page.Items) < 2 {
			page.Items, page.Next = append(page.Items, item), item.Name
		}
	}
	return page, nil
}

func (l *listing) RenewMailbox(_ context.Context, name string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.renewed = append(l.renewed, name)
	return l.failure
}

// takeRenewed returns the sorted names of the mailboxes that were renewed since the last call.
func (l *listing) takeRenewed() string {
	names := slices.Sorted(slices.Values(l.renewed))
	l.renewed = nil
	return strings.Join(names, " ")
}

func TestPatternRenewsItsDueMailboxesOnAllPages(t *testing.T) {
	l, r := newListing(t, "a", "a.b", "a.b.c", "a.fresh", "a.z", "ab", "b.a")
	for pattern, want := range map[string]string{
		"a": "a", "a.*": "a.b a.z", "a.>": "a.b a.b.c a.z", "*.a": "b.a", "c.>": "",
	} {
		succeeds(t, r.RenewPattern(t.Context(), pattern, func(_ string, err error) { succeeds(t, err) }))
		if got := l.takeRenewed(); got != want {
			t.Errorf("%s has renewed %q, want %q", pattern, got, want)
		}
	}
}

func TestPatternIsVisitedAgainSoonOnlyAfterATransientFailure(t *testing.T) {
	l, r := newListing(t, "a.b")
	r.BeginVisit("a.*")
	for _, step := range []struct {
		failure error
		again   bool
	}{{nil, false}, {errs.New(errs.CodeNoKey, nil, ""), false}, {errs.Unreachable(nil, ""), true}} {
		l.failure = step.failure
		succeeds(t, r.RenewPattern(t.Context(), "a.*", func(string, error) {}))
		if r.BeginVisit("a.*") != step.again {
			t.Errorf("after %v, the pattern is due: %v", step.failure, !step.again)
		}
	}
	l.now = l.now.Add(CheckEvery)
	if !r.BeginVisit("a.*") {
		t.Error("the pattern is never due again")
	}
}

func TestRenewerVisitsItsMailboxesDaily(t *testing.T) {
	l, r := newListing(t, "a", "b", "c", "d", "e")
	for _, name := range []string{"a", "b", "deleted", "e"} {
		r.Add(name)
	}
	r.Forget("b")
	for i, step := range []struct {
		pause   time.Duration
		failure error
		want    string
	}{{day / 2, nil, ""}, {day / 2, errs.Unreachable(nil, ""), "a e"}, {0, nil, "a e"}, {day / 2, nil, ""}} {
		l.now, l.failure = l.now.Add(step.pause), step.failure
		finished := r.renewIfDue(t.Context())
		if got := l.takeRenewed(); got != step.want || finished != (step.failure == nil) {
			t.Errorf("step %d has renewed %q, and has finished: %v", i, got, finished)
		}
	}
}
