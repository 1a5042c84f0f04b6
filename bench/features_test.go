package bench

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"
)

// fakeOrdered is a fake with ordering keys.
type fakeOrdered struct {
	FeatureTarget // the methods that these tests do not need
	fake          fake
	reverse       bool // receivers get each batch in reverse
	mailboxOf     sync.Map
}

func (f *fakeOrdered) Open(ctx context.Context, n int) error { return f.fake.Open(ctx, n) }
func (f *fakeOrdered) Close() error                          { return nil }

func (f *fakeOrdered) Sender(context.Context) (Sender, error) {
	return orderedSender{fakeSender{&f.fake}, f}, nil
}

func (f *fakeOrdered) Receiver(ctx context.Context, mailbox int) (Receiver, error) {
	return f.OrderedReceiver(ctx, mailbox)
}

func (f *fakeOrdered) OrderedReceiver(ctx context.Context, mailbox int) (Receiver, error) {
	r, err := f.fake.Receiver(ctx, mailbox)
	if f.reverse {
		r = reversed{r}
	}
	return r, err
}

type orderedSender struct {
	fakeSender
	target *fakeOrdered
}

func (s orderedSender) SendOrdered(
	ctx context.Context, mailbox int, body []byte, key, orderKey string, done func(error),
) {
	if first, _ := s.target.mailboxOf.LoadOrStore(orderKey, mailbox); first != mailbox {
		done(errors.New("an ordering key was sent to two mailboxes"))
		return
	}
	s.Send(ctx, mailbox, body, key, done)
}

type reversed struct{ Receiver }

func (r reversed) Receive(ctx context.Context, most int) ([]Received, error) {
	got, err := r.Receiver.Receive(ctx, most)
	slices.Reverse(got)
	return got, err
}

func TestOrderedLoad(t *testing.T) {
	r, err := ordered(t.Context(), &fakeOrdered{}, receiving(), 12, 0)
	if err != nil || r.Runs[0].Messages == 0 {
		t.Fatal(r, err)
	}
}

func TestMessagesOutOfOrderEndTheRun(t *testing.T) {
	o := receiving()
	o.Duration = time.Minute
	if _, err := ordered(t.Context(), &fakeOrdered{reverse: true}, o, 1, 0); !errors.Is(err, errOrder) {
		t.Fatal(err)
	}
}

func TestOrderingKeysAreUsedEvenly(t *testing.T) {
	o := newOrder(1000, 4)
	uses := make([]int, len(o.keys))
	for sequence := range uint64(50_000) {
		for sender := range uint32(4) {
			uses[o.keyOf(sender, sequence+1)]++
		}
	}
	if least, most := slices.Min(uses), slices.Max(uses); least < 130 || most > 270 {
		t.Errorf("keys were used %d to %d times, and the mean is 200", least, most)
	}
}

func TestBacklogWithKeysMustArriveInOrder(t *testing.T) {
	o := Options{Size: 64, Senders: 1, InFlight: 500, Backlog: 64 * customers, Duration: time.Second, Runs: 1}
	for reverse, want := range map[bool]error{false: nil, true: errOrder} {
		if _, err := drainWithKeys(t.Context(), &fakeOrdered{reverse: reverse}, o); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
