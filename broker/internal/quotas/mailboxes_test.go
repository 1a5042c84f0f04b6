package quotas

import (
	"errors"
	"testing"

	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/internal/question/questiontest"
	"github.com/sealmq/sealmq/internal/sys/share"
)

func TestReservedMailboxesCountUntilTheyAreReleased(t *testing.T) {
	c := newFakeCluster(t)
	c.second.Remote = true
	m := NewMailboxes([]MailboxGroup{c.first, c.second}, 40, share.Quarter)
	c.second.Table = question.NewTable(m.Questions()...)
	reserve := func(owner string, n, want int) (release func()) {
		t.Helper()
		room, release, err := m.Reserve(t.Context(), owner, n)
		if err != nil || room != want {
			t.Fatalf("%s gets %d of %d mailboxes, want %d: %v", owner, room, n, want, err)
		}
		return release
	}
	release := reserve("ada", 5, 5) // She has one in each group.
	reserve("ada", 5, 3)
	reserve("bob", 11, 10)
	release()
	reserve("ada", 6, 5)
	c.second.Down.Store(true)
	if _, _, err := m.Reserve(t.Context(), "cyd", 1); !errors.Is(err, questiontest.ErrDown) {
		t.Errorf("near the limit and without one of the groups, a reservation returns %v", err)
	}
}

func TestNoOtherNodeIsAskedFarFromTheLimit(t *testing.T) {
	c := newFakeCluster(t)
	c.second.Remote = true
	c.second.Down.Store(true)
	m := NewMailboxes([]MailboxGroup{c.first, c.second}, 8*reportMargin, share.Quarter)
	if room, _, err := m.Reserve(t.Context(), "ada", 5); room != 5 || err != nil {
		t.Errorf("there is room for %d mailboxes: %v", room, err)
	}
}
