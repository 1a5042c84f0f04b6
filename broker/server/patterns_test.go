package server

import (
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/share"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

func TestPatternKeepsToItsShare(t *testing.T) {
	n, names := newFakeNode(t), numberedNames("m.", 2*matchesPerCost)
	n.mail.apply(t, boxesOf("owner", names...))
	s := n.server()
	s.shares.subscriptions = share.NewTally[*account](4*(patternCost+1), share.Quarter)
	c, g := connOf(t, s, "owner"), s.mail[0]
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
	c.jobs.all.Wait()
	if end := all[0].final.(*wire.SubscriptionEnd); !strings.Contains(end.Detail, "limits.share") {
		t.Errorf("%+v", end)
	}
	if room := s.shares.subscriptions.Room(c.account); room != patternCost+1 || len(g.patterns.boxes) > 0 {
		t.Errorf("it has left room for %d, and %d mailboxes", room, len(g.patterns.boxes))
	}
}
