package census

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/machinetest"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// fakeGroup is a mail group whose rows a test writes itself. Its time stands still, and nobody receives from it.
type fakeGroup struct {
	stores  *storage.Stores
	service *Service
	lost    atomic.Bool  // another node leads the group
	scans   atomic.Int64 // the number of snapshots that were taken
}

func newFakeGroup(t *testing.T) *fakeGroup {
	g := &fakeGroup{stores: machinetest.OpenStores(t)}
	g.service = New([]Group{g}, Options{
		ClientSeq:       func(stored uint64) uint64 { return stored },
		NewOwnerCheck:   func() OwnerCheck { return g },
		FindKeysTrouble: func(storage.Reader, *storage.Mailbox, int64) (wire.Troubles, error) { return 0, nil },
		FlagQuota:       func(*wire.MailboxCondition, *storage.Mailbox) {},
		Repeated:        throttle.New(slog.New(slog.DiscardHandler), time.Second),
	})
	return g
}

func (g *fakeGroup) ID() uint16       { return 1 }
func (g *fakeGroup) NowMillis() int64 { return 1_800_000_000_000 }

func (g *fakeGroup) ListReceivers(*storage.Mailbox) []Receiver { return nil }
func (g *fakeGroup) FindFailures(*storage.Mailbox) Failures    { return Failures{} }

func (g *fakeGroup) FlagGrowth(*wire.MailboxCondition, *storage.Mailbox) error { return nil }
func (g *fakeGroup) FindLastAck(*storage.Mailbox, int64) wire.LastAck          { return wire.LastAck{} }
func (g *fakeGroup) FindTroubles(*storage.Mailbox) (wire.Troubles, error)      { return 0, nil }

func (g *fakeGroup) MustLead() error {
	if g.lost.Load() {
		return errors.New("not the leader")
	}
	return nil
}

func (g *fakeGroup) Messages() (storage.Reader, io.Closer, error) {
	g.scans.Add(1)
	rows, closer := g.stores.Snapshot(1)
	return rows, closer, nil
}

func TestOnlyTheLeaderReportsAndReadersShareACensus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newFakeGroup(t)
		tasks := background.NewGroup(t.Context())
		defer tasks.Stop()
		tasks.Go(g.service.Run)
		read := func(when string, reports bool, scans int64) {
			t.Helper()
			synctest.Wait()
			metrics := make(chan prometheus.Metric, 100)
			g.service.Collect(metrics)
			if (len(metrics) > 0) != reports || g.scans.Load() != scans {
				t.Errorf("%s, there are %d metrics after %d scans", when, len(metrics), g.scans.Load())
			}
		}
		time.Sleep(time.Hour)
		read("for the first reader", true, 1)
		read("for a second reader", true, 1)
		time.Sleep(censusEvery)
		read("after the rest", true, 2)
		g.lost.Store(true)
		read("on a former leader", false, 2)
	})
}

// Surveys and the census see each of many mailboxes once. With -long, it says what a million of them take.
func TestCensusOfManyMailboxes(t *testing.T) {
	count := surveyPart + 8
	if testkit.Long(t) {
		count = 1_000_000
	}
	n := newFakeGroup(t)
	batch := n.stores.NewBatch(1)
	for i := range uint64(count) {
		mb := &storage.Mailbox{Number: i + 1, Name: fmt.Sprint("m", i)}
		binary.BigEndian.PutUint64(mb.ID[:], mb.Number)
		batch.AddMailbox(mb)
		batch.PutState(mb.Number, &storage.MailboxState{
			Head: 1, Next: 2, Base: 1, Bytes: 100 + i, Epochs: []storage.EpochState{{Waiting: 1, Ready: 1}},
			Inline: []storage.Address{{Index: 1, Term: 1, Length: 100, StoredMillis: n.NowMillis() - int64(i%2)*1e6}},
		})
	}
	err := errors.Join(batch.Commit(&storage.Marks{}, nil), batch.Close(), n.stores.Flush(t.Context()))
	if err != nil {
		t.Fatal(err)
	}
	s := n.service
	worked := s.countLedGroups(t.Context())
	t.Logf("%d mailboxes with messages: %v of work, every %v", count, worked, (censusRest * worked).Round(time.Second))
	if c := (*s.last.Load())[0]; int(c.ready) != count || int(c.troubles[0]) != count/2 {
		t.Errorf("counted %+v", c)
	}
	m, found := &wire.MailboxSurvey{Troubles: wire.TroubleTooOld, By: wire.OrderBytes, Limit: 2}, 0
	for {
		part, err := s.Survey(1, m)
		if err != nil || part.Found > surveyPart/2 || len(part.Items) != 2 {
			t.Fatalf("%+v, %v", part, err)
		}
		if found += int(part.Found); part.Items[0].Name != fmt.Sprint("m", 2*found-1) {
			t.Fatalf("the largest of the first %d is %s", 2*found, part.Items[0].Name)
		}
		if m.From = part.Rest; m.From == 0 {
			break
		}
	}
	if found != count/2 {
		t.Errorf("found %d", found)
	}
}

func TestSightingsAreBounded(t *testing.T) {
	var all sightings
	var id [16]byte
	for round, step := range []struct {
		now    int64
		active bool
		want   int
	}{{1, false, sightingsKept / 2}, {2, true, sightingsKept}, {2 * sightingMillis, false, sightingsKept / 2}} {
		for i := range sightingsKept {
			binary.BigEndian.PutUint32(id[:], uint32(round<<20|i))
			all.observeMailbox(id, &storage.MailboxState{}, 0, step.now, step.active)
		}
		if len(all.by) != step.want {
			t.Errorf("round %d leaves %d, not %d", round, len(all.by), step.want)
		}
	}
}
