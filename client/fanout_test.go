package client

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// fanout stores each message whole.
func (c *fakeConn) fanout(m *wire.Fanout) wire.Message {
	reply := new(wire.FanoutReply)
	for _, s := range m.Sends {
		s.Items[0].Sealed = slices.Concat(s.Items[0].Sealed, m.Shared)
		answer := c.onRef(s.Mailbox, func(b *fakeBox) wire.Message { return b.send(c.principal, &s) })
		one, ok := answer.(*wire.SendReply)
		if !ok {
			return answer
		}
		run := one.Runs[0]
		reply.Results = append(reply.Results, wire.FanoutResult{Code: run.Code, Duplicate: run.Duplicate, Seq: run.Seq})
	}
	return reply
}

// fanoutFake returns a cluster with mailboxes in two groups, all of which take shared bodies.
func fanoutFake(t *testing.T) (f *fakeCluster, alice *Client, names []string) {
	f = newFake(t, 1)
	f.change(func() { f.opens = OpensShared })
	bob := f.client(t, "bob")
	for i := range 6 {
		names = append(names, mustCreate(t, bob, fmt.Sprint("box", i)).Name)
	}
	return f, f.client(t, "alice"), names
}

// The answer is lost: to a fan-out, and to a copy for a mailbox that takes no shared body.
func TestFanoutIsRetriedWithItsIDs(t *testing.T) {
	for request, opens := range map[wire.Type]Opens{wire.TypeFanout: OpensShared, wire.TypeSend: 0} {
		synctest.Test(t, func(t *testing.T) {
			f, alice, names := fanoutFake(t)
			f.change(func() { f.opens = opens })
			f.onRequest(nth(request, 1, fault{after: true}))
			for seq := uint64(1); seq <= 2; seq++ {
				before := len(taken[*wire.Fanout](f))
				results, err := alice.Fanout(t.Context(), names, []byte("x"))
				repeated := slices.ContainsFunc(results, func(r FanoutResult) bool { return r.Duplicate })
				wrong := func(r FanoutResult) bool { return r.Seq != seq || r.Shared != (opens != 0) }
				if err != nil || repeated != (seq == 1) || slices.ContainsFunc(results, wrong) {
					t.Fatalf("%v: %+v, %v", request, results, err)
				}
				if n := len(taken[*wire.Fanout](f)) - before; seq == 2 && opens != 0 && n != 2 {
					t.Errorf("%d requests for two groups", n)
				}
			}
		})
	}
}

func TestFanoutIsNotRepeatedOnceIDsAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, alice, names := fanoutFake(t)
		var attempts atomic.Int32
		f.onRequest(func(r *fakeRequest) fault {
			if r.t != wire.TypeFanout || attempts.Add(1) == 1 {
				return fault{after: r.t == wire.TypeFanout}
			}
			return fault{failure: &wire.Failure{Code: wire.CodeUnavailable, RetryAfterMillis: 50_000}}
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		began := time.Now()
		_, err := alice.Fanout(ctx, names[:1], nil)
		if took := time.Since(began); errs.As(err).Outcome != Unknown || took < resendFor || took > 10*time.Minute {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

func TestFanoutResolvesMailboxesSideBySide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, alice, names := fanoutFake(t)
		before := len(taken[*wire.Resolve](f))
		f.onRequest(func(r *fakeRequest) fault { return fault{mute: r.t == wire.TypeResolve} })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := alice.Fanout(ctx, names, nil)
		if n := len(taken[*wire.Resolve](f)) - before; n != len(names) || !errs.Is(err, CodeTimeout) ||
			errs.As(err).Outcome != Definite {
			t.Errorf("%d mailboxes were asked for before the first answer: %v", n, err)
		}
	})
}

// Every attempt fails with the same code.
func TestFanoutFailsLikeSend(t *testing.T) {
	for _, code := range []wire.Code{
		wire.CodeSessionUnknown, wire.CodeMailboxGone, wire.CodeExpired, wire.CodeClockSkew,
		wire.CodeFull, wire.CodeBadRequest, wire.CodeUnsupported, wire.CodeInternal, wire.CodeLeadershipLost,
	} {
		synctest.Test(t, func(t *testing.T) {
			f, alice, names := fanoutFake(t)
			f.onRequest(func(r *fakeRequest) fault {
				if r.t == wire.TypeSend || r.t == wire.TypeFanout {
					return fault{failure: refuseWith(code)}
				}
				return fault{}
			})
			opts := []SendOption{TTL(time.Hour), After(time.Minute)}
			_, want := alice.Send(t.Context(), names[0], nil, opts...)
			got, _ := alice.Fanout(t.Context(), names[1:2], nil, opts...)
			if fmt.Sprint(got[0].Err) != fmt.Sprint(want) {
				t.Errorf("%v:\nFanout: %v\nSend:   %v", code, got[0].Err, want)
			}
		})
	}
}

func TestFanoutComparesClocksAgain(t *testing.T) {
	f, alice, names := fanoutFake(t)
	if _, err := alice.Fanout(t.Context(), names[:1], nil); err != nil {
		t.Fatal(err)
	}
	alice.transport.NoteTime(f.now().Add(48 * time.Hour).UnixMilli()) // a difference that has been corrected since
	if _, err := alice.Fanout(t.Context(), names[:1], nil); err != nil {
		t.Error(err)
	}
}

// One lookup stalls, and the first request that stores a message in its group fails. Only a shared body waits for the
// lookup, and only once.
func TestFanoutLeavesAStalledMailboxBehind(t *testing.T) {
	for opens, within := range map[wire.Opens]time.Duration{0: gatherFor / 2, OpensShared: 3 * gatherFor / 2} {
		synctest.Test(t, func(t *testing.T) {
			f, alice, names := fanoutFake(t)
			f.change(func() { f.opens = opens })
			groupOf := func(name string) uint16 { return alice.transport.KnownGroup(wire.SlotOf(name)) }
			if _, err := alice.transport.Groups(t.Context()); err != nil {
				t.Fatal(err)
			}
			group := groupOf(names[0])
			names = slices.DeleteFunc(names, func(name string) bool { return groupOf(name) != group })
			var refused atomic.Bool
			f.onRequest(func(r *fakeRequest) fault {
				if (r.t == wire.TypeSend || r.t == wire.TypeFanout) && !refused.Swap(true) {
					return fault{failure: refuseWith(wire.CodeOverloaded)}
				}
				m, ok := r.message.(*wire.Resolve)
				return fault{mute: ok && m.Name == names[0]}
			})
			ctx, cancel := context.WithTimeout(t.Context(), within)
			defer cancel()
			results, _ := alice.Fanout(ctx, names, nil)
			for i, r := range results {
				if (r.Err != nil) != (i == 0) || i > 0 && r.Shared != (opens != 0) || !refused.Load() {
					t.Errorf("opens %v, %s: %v", opens, r.Mailbox, r.Err)
				}
			}
		})
	}
}
