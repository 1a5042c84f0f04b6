package client

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// newsroom has a publisher that has just published to two mailboxes of bob.
type newsroom struct {
	*testing.T
	f          *fakeCluster
	alice, bob *Client
}

func inNewsroom(t *testing.T, test func(n newsroom)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		n := newsroom{t, f, f.client(t, "alice"), f.client(t, "bob")}
		mustCreate(t, n.bob, "news.a")
		mustCreate(t, n.bob, "news.b")
		n.wantRecipients("news.a news.b")
		test(n)
	})
}

func (n newsroom) publish(opts ...SendOption) (Published, error) {
	ctx, cancel := context.WithTimeout(n.Context(), 5*time.Second)
	defer cancel()
	return n.alice.Publish(ctx, "news.>", []byte("x"), opts...)
}

func (n newsroom) wantRecipients(want string, opts ...SendOption) {
	n.Helper()
	p, err := n.publish(opts...)
	if got := mailboxesOf(p.Recipients); got != want || len(p.Skipped) > 0 || err != nil {
		n.Fatalf("sent to %q and skipped %q: %v", got, mailboxesOf(p.Skipped), err)
	}
}

// wantStored checks the number of messages in news.a and news.b.
func (n newsroom) wantStored(want string) {
	n.Helper()
	synctest.Wait()
	n.f.change(func() {
		if got := fmt.Sprint(len(n.f.boxes["news.a"].messages), len(n.f.boxes["news.b"].messages)); got != want {
			n.Errorf("the mailboxes have %s messages, want %s", got, want)
		}
	})
}

func (n newsroom) answerListings(with fault) {
	n.f.onRequest(func(r *fakeRequest) fault {
		if r.t == wire.TypeMailboxList {
			return with
		}
		return fault{}
	})
}

func (n newsroom) delete(name string) { n.f.change(func() { delete(n.f.boxes, name) }) }

func TestEarlyCopiesNeedARecentList(t *testing.T) {
	for age, stored := range map[time.Duration]string{earlyWithin - 1: "2 2", earlyWithin: "1 1"} {
		inNewsroom(t, func(n newsroom) {
			time.Sleep(age)
			n.answerListings(fault{mute: true})
			p, err := n.publish(OnResult(func(r FanoutResult) { n.Errorf("%s was reported early", r.Mailbox) }))
			if e := errs.As(err); len(p.Recipients) > 0 || (e.Outcome == Unknown) != (age < earlyWithin) {
				n.Errorf("after %v: %+v, %v", age, p, err)
			}
			n.wantStored(stored)
		})
	}
}

func TestFreshListDecidesWhoGetsACopy(t *testing.T) {
	inNewsroom(t, func(n newsroom) {
		mustCreate(n, n.bob, "news.c")
		n.wantRecipients("news.a news.b news.c")
		n.delete("news.c")
		var reported []string
		n.wantRecipients("news.a news.b", OnResult(func(r FanoutResult) { reported = append(reported, r.Mailbox) }))
		if slices.Sort(reported); fmt.Sprint(reported) != "[news.a news.b]" {
			n.Errorf("reported %v", reported)
		}
		n.delete("news.b")
		mustCreate(n, n.bob, "news.b")
		n.wantRecipients("news.a news.b")
		n.wantStored("4 1")
	})
}

func TestEarlyCopyIsStoredOnce(t *testing.T) {
	for _, met := range []fault{{after: true}, {before: true}, {failure: refuseWith(wire.CodeOverloaded)}} {
		inNewsroom(t, func(n newsroom) {
			n.f.onRequest(nth(wire.TypeSend, 1, met))
			n.wantRecipients("news.a news.b")
			n.wantStored("2 2")
		})
	}
}

func TestFalseIDInAListingAddsNoCopy(t *testing.T) {
	inNewsroom(t, func(n newsroom) {
		items := []wire.MailboxInfo{*n.f.boxes["news.a"].info(), *n.f.boxes["news.b"].info()}
		items[0].ID[0]++
		n.answerListings(fault{forged: &wire.MailboxListReply{Items: items}})
		n.wantRecipients("news.a news.b")
		n.wantStored("2 2")
	})
}

func TestPublishWhenTheLastSubscriberLeaves(t *testing.T) {
	wantNotFound := func(n newsroom, when string) {
		p, err := n.publish()
		if !errs.Is(err, CodeNotFound) || errs.As(err).Outcome != Definite || p.Recipients != nil {
			n.Errorf("%s: %+v, %v", when, p, err)
		}
	}
	inNewsroom(t, func(n newsroom) {
		n.answerListings(fault{forged: new(wire.MailboxListReply)})
		n.wantRecipients("news.a news.b")
		wantNotFound(n, "after the list was forgotten")
		n.wantStored("2 2")
	})
	inNewsroom(t, func(n newsroom) {
		n.delete("news.a")
		n.delete("news.b")
		wantNotFound(n, "with refused early copies")
	})
	inNewsroom(t, func(n newsroom) {
		n.f.onRequest(func(r *fakeRequest) fault {
			if r.t == wire.TypeMailboxList {
				return fault{forged: new(wire.MailboxListReply)}
			}
			return fault{mute: r.t == wire.TypeSend}
		})
		if _, err := n.publish(); err == nil || errs.Is(err, CodeNotFound) || errs.As(err).Outcome != Unknown {
			n.Errorf("with early copies in doubt: %v", err)
		}
	})
}

// The code key_changed promises that nothing was sent.
func TestPublishThatSkipsAllAdmitsItsEarlyCopies(t *testing.T) {
	inNewsroom(t, func(n newsroom) {
		stranger := *n.f.boxes["news.a"].info()
		stranger.Owner, stranger.ID = "eve", [16]byte{1}
		n.answerListings(fault{forged: &wire.MailboxListReply{Items: []wire.MailboxInfo{stranger}}})
		n.delete("news.b")
		if _, err := n.publish(); !errs.Is(err, CodeUnavailable) || errs.As(err).Outcome != Unknown {
			n.Errorf("with early copies: %v", err)
		}
	})
}

func TestSmallCopyPassesALargeOneThatWaits(t *testing.T) {
	for _, isQueuedBehind := range []bool{false, true} {
		inNewsroom(t, func(n newsroom) {
			n.delete("news.b")
			time.Sleep(earlyWithin)
			answer := make(chan struct{})
			n.f.onRequest(func(r *fakeRequest) fault {
				if m, ok := r.message.(*wire.Send); ok && len(m.Items[0].Sealed) > 50_000 {
					<-answer
					return fault{failure: &wire.Failure{Code: wire.CodeFull, RetryAfterMillis: 100}}
				}
				return fault{}
			})
			var calls sync.WaitGroup
			defer calls.Wait()
			calls.Go(func() { n.alice.Publish(n.Context(), "news.>", make([]byte, 60_000), AllowOwners("bob")) })
			synctest.Wait()
			if isQueuedBehind {
				calls.Go(func() { n.wantRecipients("news.a") })
				synctest.Wait()
			}
			close(answer)
			time.Sleep(10 * time.Second)
			began := time.Now()
			for range 5 {
				n.wantRecipients("news.a")
			}
			if time.Since(began) > 0 {
				n.Errorf("small copies have waited for %v", time.Since(began))
			}
		})
	}
}

// Like a node, this one refuses the rest of a frame after a message that does not fit.
func TestSmallCopyPassesALargeOneInItsBatch(t *testing.T) {
	inNewsroom(t, func(n newsroom) {
		n.delete("news.b")
		time.Sleep(earlyWithin)
		busyUntil := time.Now().Add(3 * earlyWithin)
		n.f.onRequest(func(r *fakeRequest) fault {
			m, ok := r.message.(*wire.Send)
			if !ok {
				return fault{}
			}
			if time.Now().Before(busyUntil) {
				return fault{failure: &wire.Failure{Code: wire.CodeOverloaded, RetryAfterMillis: 3000}}
			}
			reply, result := new(wire.SendReply), wire.SendResult{Seq: 1}
			for _, item := range m.Items {
				if len(item.Sealed) > 5000 {
					result = wire.SendResult{Code: wire.CodeFull}
				}
				reply.Add(result)
			}
			return fault{forged: reply}
		})
		var calls sync.WaitGroup
		defer calls.Wait()
		for _, bytes := range []int{1, 6000} {
			calls.Go(func() { n.alice.Publish(n.Context(), "news.>", make([]byte, bytes), AllowOwners("bob")) })
			time.Sleep(earlyWithin)
		}
		n.wantRecipients("news.a")
	})
}

// The nodes replicate every attempt, even if they refuse it.
func TestCopiesWaitTogetherForAFullSubscriber(t *testing.T) {
	inNewsroom(t, func(n newsroom) {
		const publishes = 100
		id, fullUntil := n.f.boxes["news.a"].id, time.Now().Add(4*time.Second)
		var refused atomic.Int32
		n.f.onRequest(func(r *fakeRequest) fault {
			if m, ok := r.message.(*wire.Send); ok && m.Mailbox.ID == id && time.Now().Before(fullUntil) {
				refused.Add(1)
				return fault{failure: &wire.Failure{Code: wire.CodeFull, RetryAfterMillis: 100}}
			}
			return fault{}
		})
		var calls sync.WaitGroup
		for range publishes {
			calls.Go(func() { n.alice.Publish(n.Context(), "news.>", []byte("x"), AllowOwners("bob")) })
			time.Sleep(10 * time.Millisecond)
		}
		calls.Wait()
		n.wantStored("101 101")
		if refused.Load() >= publishes {
			n.Errorf("%d publishes have made %d attempts in vain", publishes, refused.Load())
		}
	})
}

// refuseSends makes one mailbox full.
func (n newsroom) refuseSends(name string) {
	id := n.f.boxes[name].id
	n.f.onRequest(func(r *fakeRequest) fault {
		if m, ok := r.message.(*wire.Send); ok && m.Mailbox.ID == id {
			return fault{failure: &wire.Failure{Code: wire.CodeFull, RetryAfterMillis: 3000}}
		}
		return fault{}
	})
}

func TestFullSubscriberDelaysNeitherOthersNorFailFast(t *testing.T) {
	inNewsroom(t, func(n newsroom) {
		n.refuseSends("news.a")
		var patient sync.WaitGroup
		defer patient.Wait()
		for range 3 {
			patient.Go(func() { n.publish() })
		}
		n.wantStored("1 4")
		began := time.Now()
		if _, err := n.publish(FailFast()); !errs.Is(err, CodeFull) || time.Since(began) > 0 {
			n.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// A callback on the connection's goroutine could never get the answer to its own send.
func TestOnResultMayBlockAndSend(t *testing.T) {
	inNewsroom(t, func(n newsroom) {
		n.wantRecipients("news.a news.b", OnResult(func(r FanoutResult) { mustSend(n.T, n.alice, r.Mailbox, "more") }))
		n.wantStored("3 3")
	})
}

func TestConcurrentPublishesShareBatches(t *testing.T) {
	inNewsroom(t, func(n newsroom) {
		n.f.onRequest(nth(wire.TypeSend, 1, fault{failure: refuseWith(wire.CodeOverloaded)}))
		time.Sleep(earlyWithin)
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() { n.publish() })
		}
		all.Wait()
		n.wantStored("21 21")
		if !slices.ContainsFunc(taken[*wire.Send](n.f), func(m *wire.Send) bool { return len(m.Items) > 1 }) {
			n.Error("each copy had its own request")
		}
	})
}

func TestWaitingCopiesHoldNoBodies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, bob := f.client(t, "alice"), f.client(t, "bob")
		var names []string
		for i := range 48 {
			names = append(names, mustCreate(t, bob, fmt.Sprint("box", i)).Name)
		}
		f.onRequest(func(r *fakeRequest) fault {
			if m, ok := r.message.(*wire.Send); ok {
				m.Items, m.Sessions = nil, nil // The fake keeps its requests.
				return fault{failure: &wire.Failure{Code: wire.CodeFull, RetryAfterMillis: 10_000}}
			}
			return fault{}
		})
		measureHeap := func() int64 {
			var m runtime.MemStats
			runtime.GC()
			runtime.GC() // The first only ages the pools.
			runtime.ReadMemStats(&m)
			return int64(m.HeapAlloc)
		}
		before := measureHeap()
		time.AfterFunc(time.Second, func() {
			if grown := measureHeap() - before; grown > 24<<20 {
				t.Errorf("48 copies of 1 MiB hold %d MiB", grown>>20)
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if _, err := alice.Fanout(ctx, names, make([]byte, 1<<20)); !errs.Is(err, CodeFull) {
			t.Error(err)
		}
	})
}

// The first attempt has stored the shared body. Then the mailbox no longer takes one.
func TestSharedBodyThatBecomesACopyKeepsItsID(t *testing.T) {
	for _, opts := range [][]SendOption{nil, {Key("k")}} {
		synctest.Test(t, func(t *testing.T) {
			f, alice, names := fanoutFake(t)
			f.onRequest(func(r *fakeRequest) fault {
				if r.t != wire.TypeFanout {
					return fault{}
				} else if len(taken[*wire.Fanout](f)) == 0 {
					return fault{after: true}
				}
				f.change(func() { f.opens = 0 })
				return fault{failure: refuseWith(wire.CodeMailboxGone)}
			})
			results, err := alice.Fanout(t.Context(), names[:1], []byte("x"), opts...)
			if r := results[0]; err != nil || r.Shared || !r.Duplicate || r.Seq != 1 {
				t.Errorf("%+v, %v", r, err)
			}
		})
	}
}
