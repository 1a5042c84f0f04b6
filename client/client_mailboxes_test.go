package client

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/settinglist"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/wire"
)

func TestMailboxesInBulk(t *testing.T) {
	f := newFake(t, 3)
	bob := f.client(t, "bob")
	ctx := context.Background()
	const n = 3000
	var names []string
	for i := range n {
		names = append(names, fmt.Sprintf("bulk.%05d", i))
	}
	names = append(names, "NOT A NAME")
	results, err := bob.CreateMailboxes(ctx, names)
	if err != nil || len(results) != len(names) {
		t.Fatalf("%d results, %v", len(results), err)
	}
	for i, r := range results {
		if bad := i == n; r.Name != names[i] || (r.Err != nil) != bad || bad && !errs.Is(r.Err, CodeBadRequest) {
			t.Fatalf("%s: %v", r.Name, r.Err)
		}
	}
	if again, err := bob.CreateMailboxes(ctx, names[:2]); err != nil || !errs.Is(again[0].Err, CodeExists) {
		t.Errorf("%v, %v", again, err)
	}
	mustCreate(t, bob, "another")
	var listed []string
	after := ""
	for {
		page, next, err := bob.ListMailboxes(ctx, "bulk.", after, 700)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range page {
			listed = append(listed, m.Name)
		}
		if after = next; next == "" {
			break
		}
	}
	if !slices.Equal(listed, names[:n]) {
		t.Errorf("%d of %d are listed, or not in order", len(listed), n)
	}
}

// The client repeats a creation with the same ids. So if an earlier attempt succeeded and its answer was lost, the
// repetition causes no conflict.
func TestRepeatedAdministration(t *testing.T) {
	for _, what := range []fault{{before: true}, {after: true}} {
		f := newFake(t, 3)
		bob := f.client(t, "bob")
		ctx := context.Background()
		first := func(t wire.Type) { f.onRequest(nth(t, 1, what)) }
		first(wire.TypeMailboxEnsure)
		m := mustCreate(t, bob, "box")
		if m.Owner != "bob" || m.RecordVersion != 1 || m.ID == [16]byte{} {
			t.Errorf("%+v", m)
		}
		first(wire.TypeMailboxCreate)
		if _, err := bob.CreateMailbox(ctx, "bare", NoKeys()); err != nil {
			t.Error(err)
		}
		first(wire.TypeKeyRecordPublish)
		mustCreate(t, bob, "box2", NoKeys())
		surely(bob.Receive(ctx, "box2"))
		if m := surely(bob.ShowMailbox(ctx, "box2")); m.RecordVersion != 1 {
			t.Errorf("%+v", m)
		}
		if own, err := bob.OwnMailboxes(ctx); err != nil || !slices.Equal(own, []string{"box", "box2"}) {
			t.Errorf("%v, %v", own, err)
		}
		first(wire.TypeMailboxDelete)
		if err := bob.DeleteMailbox(ctx, "box"); err != nil {
			t.Error(err)
		}
		if err := bob.DeleteMailbox(ctx, "box"); !errs.Is(err, CodeNotFound) {
			t.Errorf("%v", err)
		}
		first(wire.TypeGrantAdd)
		operator := admin.New(bob)
		spec := admin.GrantSpec{Subject: "alice", Actions: "send,stat", Resource: "team.>"}
		g, late, err := operator.EnsureGrant(ctx, spec)
		if err != nil || len(late) != 0 || g.Subject != "alice" || !slices.Equal(g.Actions, []string{"send", "stat"}) {
			t.Errorf("%+v, %v", g, err)
		}
		spec.Actions = "stat,send"
		if again, _, err := operator.EnsureGrant(ctx, spec); err != nil || again.ID != g.ID {
			t.Errorf("%+v, %v", again, err)
		}
		if all, err := Collect(operator.Grants(ctx, admin.GrantFilter{})); err != nil || len(all) != 1 {
			t.Errorf("%v, %v", all, err)
		}
		first(wire.TypeGrantRemove)
		id, err := admin.ParseGrantID(g.ID.String())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := operator.RemoveGrant(ctx, id); err != nil {
			t.Error(err)
		}
		if _, err := operator.RemoveGrant(ctx, id); !errs.Is(err, CodeNotFound) {
			t.Errorf("%v", err)
		}
	}
	for _, bad := range []string{"", "00", "zz00000000000000", "000000000000000000"} {
		if _, err := admin.ParseGrantID(bad); err == nil {
			t.Errorf("%q is a grant id", bad)
		}
	}
}

func TestConcurrentUse(t *testing.T) {
	f := newFake(t, 3)
	alice, bob := pair(t, f)
	ctx := context.Background()
	var received atomic.Int32
	stop := subscribe(t, bob, func(context.Context, *Message) error { received.Add(1); return nil }, Concurrency(4))
	done := make(chan error, 8)
	for g := range cap(done) {
		go func() {
			done <- func() error {
				for i := range 30 {
					switch g % 4 {
					case 0:
						if _, err := alice.Send(ctx, "box", []byte("x")); err != nil {
							return err
						}
					case 1:
						if _, err := alice.ShowMailbox(ctx, "box"); err != nil {
							return err
						}
					case 2:
						if _, err := bob.CreateMailbox(ctx, fmt.Sprintf("m%d.%d", g, i), NoKeys()); err != nil {
							return err
						}
					case 3:
						if _, err := admin.New(bob).Status(ctx); err != nil {
							return err
						}
					}
				}
				return nil
			}()
		}()
	}
	for range cap(done) {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	waitFor(t, func() bool { return received.Load() == 60 })
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// A page of a group may end early, because its frame is full. No name of the groups may be skipped then.
func TestMergedPagesSkipNothing(t *testing.T) {
	groups := [][]string{{"a", "d", "e", "h"}, {"b", "c", "f", "g", "i"}, {}}
	for room := 1; room < 6; room++ { // names that a group's frame holds
		for limit := 1; limit < 12; limit++ {
			var listed []string
			for next, more := "", true; more; more = next != "" {
				var pages []wire.MailboxListReply
				for _, names := range groups {
					var page wire.MailboxListReply
					for _, name := range names {
						if name <= next {
							continue
						}
						if len(page.Items) == min(room, limit) {
							page.Next = page.Items[len(page.Items)-1].Name
							break
						}
						page.Items = append(page.Items, wire.MailboxInfo{Name: name})
					}
					pages = append(pages, page)
				}
				var all []Mailbox
				all, next = mergePages(pages, limit)
				if len(all) > limit || len(all) == 0 {
					t.Fatalf("a page of %d names, and %d are the most", len(all), limit)
				}
				for _, m := range all {
					listed = append(listed, m.Name)
				}
			}
			if want := []string{"a", "b", "c", "d", "e", "f", "g", "h", "i"}; !slices.Equal(listed, want) {
				t.Errorf("with room for %d and pages of %d: %v", room, limit, listed)
			}
		}
	}
}

func TestListsAskForPagesAsTheLoopRuns(t *testing.T) {
	f := newFake(t, 1)
	c := f.client(t, "bob")
	var names []string
	for i := range 3 * transport.FirstPage {
		names = append(names, fmt.Sprintf("b.%03d", i))
	}
	surely(c.CreateMailboxes(t.Context(), append(names, "c")))
	list := c.Mailboxes(t.Context(), MailboxFilter{Prefix: "b.", After: names[0]})
	for range list {
		break
	}
	if n := len(taken[*wire.MailboxList](f)); n != f.groups-1 {
		t.Errorf("%d requests for one item", n)
	}
	all, err := Collect(list)
	if !slices.EqualFunc(all, names[1:], func(m Mailbox, name string) bool { return m.Name == name }) {
		t.Errorf("%d mailboxes, %v", len(all), err)
	}
	c.Close()
	if _, err := Collect(list); !errs.Is(err, CodeClosed) {
		t.Error(err)
	}
}

// Settings are sent in the order of their numbers, and the last value of each counts.
func TestSettingsInOrder(t *testing.T) {
	got := settinglist.Ordered([]Setting{PauseSetting(true, false), TTLSetting(1), FailuresSetting(3),
		PauseSetting(false, true)})
	want := []Setting{
		{Setting: wire.SettingLife, Value: 1}, {Setting: wire.SettingFailures, Value: 3},
		{Setting: wire.SettingPause, Value: wire.PauseReceiving},
	}
	if len(got) != len(want) || got[0] != want[0] || got[1] != want[1] || got[2] != want[2] {
		t.Errorf("sent are %v, want %v", got, want)
	}
}

func someSpecs(n int) (specs []MailboxSpec) {
	for i := range n {
		specs = append(specs, MailboxSpec{Name: fmt.Sprint("box.", i)})
	}
	return specs
}

// Many mailboxes take two requests for each group. Their first receiver changes nothing, and works each key out once.
func TestManyMailboxesTakeFewRequests(t *testing.T) {
	f := newFake(t, 1)
	bob := f.client(t, "bob")
	var requests [256]atomic.Int32
	f.onRequest(func(r *fakeRequest) fault {
		requests[r.t].Add(1)
		return fault{}
	})
	results, err := bob.EnsureMailboxes(t.Context(), someSpecs(40)...)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := bob.Receive(t.Context(), "box.0"); err != nil {
		t.Fatal(err)
	}
	for kind, want := range map[wire.Type]int32{
		wire.TypeMailboxEnsure: 4, wire.TypeResolve: 1, wire.TypeKeyringGet: 1, wire.TypeMailboxCreate: 0,
		wire.TypeKeyringPut: 0, wire.TypeKeyRecordPublish: 0,
	} {
		if got := requests[kind].Load(); got != want {
			t.Errorf("%v: %d times", kind, got)
		}
	}
	box, _ := bob.mailbox("box.0")
	store := bob.opts.KeyStore
	local, _ := store.store.Look(results[0].ID)
	if local.Keys[0] != surely(box.keys.CachedRing(box.cachedView())).Keys[0] {
		t.Error("a key is in memory twice")
	}
	if err := files.WriteFile(store.store.File(newID()), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := store.store.Reseal(true); err != nil {
		t.Errorf("with a file that a crash has left empty: %v", err)
	}
}

// The answer is lost, and the next attempt is refused. The mailbox exists, so the only copy of its keys must stay.
func TestKeysOutlastALostAnswer(t *testing.T) {
	f := newFake(t, 1)
	bob := f.client(t, "bob")
	var attempts atomic.Int32
	f.onRequest(func(r *fakeRequest) fault {
		if r.t == wire.TypeMailboxEnsure && attempts.Add(1) > 1 {
			return fault{failure: refuseWith(wire.CodePermissionDenied)}
		}
		return fault{after: r.t == wire.TypeMailboxEnsure}
	})
	if _, err := bob.CreateMailbox(t.Context(), "box", With(KeysSetting(false))); errs.As(err).Outcome != Unknown {
		t.Fatal(err)
	}
	mustSend(t, bob, "box", "x")
	if got, err := bob.Receive(t.Context(), "box"); len(got) != 1 {
		t.Error(err)
	}
}

// A call must not share the answer to a request that had left before the call began.
func TestSlowLookupHidesNoNewMailbox(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := f.client(t, "alice"), f.client(t, "bob")
		var asked atomic.Bool
		answer, results := make(chan struct{}), make(chan error)
		f.onRequest(func(r *fakeRequest) (what fault) {
			if r.t == wire.TypeResolve && !asked.Swap(true) {
				<-answer
				what.failure = refuseWith(wire.CodeNotFound)
			}
			return what
		})
		go alice.DescribeMailbox(t.Context(), "box")
		synctest.Wait()
		mustCreate(t, bob, "box")
		calls := []func() error{
			func() error { _, err := alice.DescribeMailbox(t.Context(), "box"); return err },
			func() error { _, err := alice.Send(t.Context(), "box", nil); return err },
		}
		for _, call := range calls {
			go func() { results <- call() }()
		}
		synctest.Wait()
		close(answer)
		for range calls {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
	})
}
