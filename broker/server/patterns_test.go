package server

import (
	"bytes"
	"io"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"weak"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// The client reads nothing meanwhile, so the subscription's goroutine stands still.
func TestPatternKeepsToItsShare(t *testing.T) {
	n, names := newFakeNode(t), numberedNames("m.", 2*matchesPerCost)
	n.mail.apply(t, boxesOf("owner", names...))
	s := n.server()
	s.shares.subscriptions = share.NewTally[*account](4*(patternCost+1), share.Quarter)
	c, g := connOf(t, s, "owner"), s.mail[0]
	c.out.append(func([]byte) []byte { return make([]byte, outboxBytes+1) })
	m := wire.PatternSubscribe{Group: 1, Pattern: "m.*"}
	for request := range uint32(2) {
		if err := c.dispatch(m.Type(), request+1, m.Append(nil)); err != nil {
			t.Fatal(err)
		}
	}
	all := g.patterns.receivers()
	if len(all) != 1 {
		t.Fatalf("%d subscriptions in the room of one", len(all))
	}
	for _, name := range names {
		g.waits.wake(storage.Hash16(name), 1)
	}
	c.out.close()
	c.jobs.all.Wait()
	if end := all[0].final.(*wire.SubscriptionEnd); !strings.Contains(end.Detail, "limits.share") {
		t.Errorf("%+v", end)
	}
	if room := s.shares.subscriptions.Room(c.account); room != patternCost+1 || len(g.patterns.boxes) > 0 {
		t.Errorf("it has left room for %d, and %d mailboxes", room, len(g.patterns.boxes))
	}
}

// patternRig has mailboxes m.0, m.1 and so on, with one message each. It needs a bubble.
type patternRig struct {
	t      *testing.T
	node   *fakeNode
	server *Server
	joins  []wire.Join
}

func newPatternRig(t *testing.T, mailboxes, sealedBytes int) *patternRig {
	n, names := newFakeNode(t), numberedNames("m.", mailboxes)
	n.mail.apply(t, boxesOf("owner", names...))
	r, minutes := &patternRig{t: t, node: n, server: n.server()}, uint32(n.NowMillis()/60_000)+60
	for _, name := range names {
		id := storage.Hash16(name)
		n.mail.apply(t, &machine.Send{
			Principal: "owner", Mailbox: id, Lowest: 1, Sessions: [][16]byte{id},
			NewSessions: []machine.SessionItem{{ID: id, NotAfterMinutes: minutes, Header: []byte{1}}},
			Items: []machine.SendItem{{
				Counter: 1, NotAfterMinutes: minutes, Sealed: make([]byte, sealedBytes),
				Header: wire.AppendClearHeader(nil, &wire.ClearHeader{Type: wire.BodySealed, Session: id}),
			}},
		})
		r.joins = append(r.joins, wire.Join{ID: id})
	}
	return r
}

// subscribe subscribes on a new connection, always as the same receiver, and joins what is found.
func (r *patternRig) subscribe() *patternReceiver {
	c, m := connOf(r.t, r.server, "owner"), wire.PatternSubscribe{Group: 1, Pattern: "m.*", Resumes: true}
	c.out.open(io.Discard, c.closeNow)
	r.t.Cleanup(func() { hangUp(c) })
	if err := c.dispatch(m.Type(), 1, m.Append(nil)); err != nil {
		r.t.Fatal(err)
	}
	synctest.Wait()
	p := c.findPatternReceiver(1)
	p.addCredit(&wire.PatternCredit{Joins: r.joins})
	synctest.Wait()
	return p
}

func hangUp(c *conn) {
	c.endReceivers()
	c.out.close()
	c.closeNow()
	c.jobs.all.Wait()
}

// countedBodies counts, when the last body is read, how many of the others are still in memory.
type countedBodies struct {
	Mail
	read       []weak.Pointer[byte]
	last, kept int
}

func (g *countedBodies) Body(a storage.Address) ([]byte, error) {
	if len(g.read) == g.last {
		runtime.GC()
		for _, p := range g.read {
			if p.Value() != nil {
				g.kept++
			}
		}
	}
	record, err := g.Mail.Body(a)
	record = bytes.Clone(record)
	g.read = append(g.read, weak.Make(&record[0]))
	return record, err
}

// The first round does not know how large the messages are, and leases all that the credit allows.
func TestPatternKeepsNoBodiesThatItHasSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newPatternRig(t, 20, manyBytes/2)
		bodies := &countedBodies{Mail: r.node.mail, last: 19}
		r.server.mail[0].Mail = bodies
		r.subscribe().addCredit(&wire.PatternCredit{Messages: 20, Bytes: wire.CreditBytes})
		if synctest.Wait(); len(bodies.read) != 20 || bodies.kept > 3 {
			t.Errorf("%d of %d bodies were kept", bodies.kept, len(bodies.read))
		}
	})
}

func TestPatternWithoutCreditForgetsMailboxesThatLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newPatternRig(t, 2, 50)
		p := r.subscribe()
		p.group.handleMailboxDeleted(r.joins[0].ID)
		if synctest.Wait(); len(p.queue) != 1 {
			t.Errorf("%d mailboxes wait for their turn", len(p.queue))
		}
	})
}

// What a lease of the lost connection brings must go back before later messages of its mailbox are leased.
func TestPatternWaitsForTheLeaseOfALostConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, commit := newPatternRig(t, 1, 50), make(chan struct{})
		old := r.subscribe()
		r.node.mail.outcomes <- func() { <-commit }
		old.addCredit(&wire.PatternCredit{Messages: 1, Bytes: 1000})
		synctest.Wait()
		hangUp(old.conn)
		p := r.subscribe()
		if p.searched {
			t.Error("it has looked for what it holds while a lease is on its way")
		}
		close(commit)
		if synctest.Wait(); !p.searched || len(p.group.patterns.receivers()) != 1 {
			t.Errorf("searched: %v, with %d subscriptions", p.searched, len(p.group.patterns.receivers()))
		}
	})
}

// lookedUp notes which mailboxes are looked up.
type lookedUp struct {
	Mail
	ids [][16]byte
}

func (g *lookedUp) Lookup(id [16]byte) (*storage.Mailbox, error) {
	g.ids = append(g.ids, id)
	return g.Mail.Lookup(id)
}

// A program that takes a few messages and ends gets them from the mailboxes that are found first.
func TestPatternSearchBeginsAnywhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newPatternRig(t, 8, 50)
		found := &lookedUp{Mail: r.node.mail}
		r.server.mail[0].Mail = found
		p := r.subscribe()
		s, rows := patternSearch{receiver: p, pace: p.conn.listingPace()}, r.node.mail.Rows()
		for by, search := range map[string]func() error{
			"names":  func() error { _, err := s.scanByNames(rows); return err },
			"states": func() error { return s.scanByStates(rows) },
		} {
			first := map[[16]byte]bool{}
			for range 20 {
				p.group.patterns.invalidateMatches()
				found.ids = nil
				if err := search(); err != nil || len(found.ids) != 8 {
					t.Fatalf("by %s, %d are found: %v", by, len(found.ids), err)
				}
				first[found.ids[0]] = true
			}
			if len(first) == 1 {
				t.Errorf("by %s, it always begins with the same mailbox", by)
			}
		}
	})
}
