package backups

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/exactness"
	"github.com/sealmq/sealmq/storage"
)

// testPauses has the faults of the mail group's pauses.
type testPauses struct {
	refusals atomic.Int32  // how many are refused
	behind   atomic.Uint64 // how far the reserved entry lies behind the point that has the effect
}

type testPause struct{ testReplica }

func (r testReplica) PauseCommands(time.Duration) (Pause, error) {
	if r.group != controlGroup && r.pauses.refusals.Add(-1) >= 0 {
		return nil, errors.New("not the leader")
	}
	return testPause{r}, nil
}

func (testPause) Resume() {}

func (p testPause) CommitPoint(ctx context.Context, point [16]byte) (uint64, error) {
	return p.Applied().Index + uint64(p.group)*p.pauses.behind.Load(), p.testReplica.CommitPoint(ctx, point)
}

func TestBackupIsExactOnlyAtACut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSite(t)
		for i, test := range []struct {
			refusals int32
			behind   uint64
			want     exactness.Code
		}{{0, 0, exactness.Exact}, {3, 0, exactness.Exact}, {100, 0, exactness.Leaders}, {0, 1, exactness.Leaders}} {
			s.pauses.refusals.Store(test.refusals)
			s.pauses.behind.Store(test.behind)
			must(t, s.nodes["a"].Ask(t.Context(), false, 0))
			time.Sleep(30 * time.Second)
			if made := s.row.Load().Newest; made.Number != uint64(i+1) || made.Exactness != test.want {
				t.Errorf("%+v leads to %+v", test, made)
			}
		}
	})
}

// assignToStranger starts a run that no node of the site writes.
func (s *testSite) assignToStranger(t *testing.T) backup.ID {
	point := backup.NewID(time.Now())
	must(t, s.nodes["a"].updateRow(t.Context(), func(row *storage.Backups) error {
		row.Run = storage.BackupRun{Point: point, Node: "c"}
		return nil
	}))
	return point
}

func TestLeaderTakesOnlyTheWritersStepsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSite(t)
		point := s.assignToStranger(t)
		for _, test := range []struct {
			from   string
			round  uint64
			step   peerrpc.CutStep
			groups storage.GroupSet
			taken  bool
		}{
			{"b", 1, peerrpc.CutPause, 3, false},
			{"c", 1, peerrpc.CutCheck, 4, false},
			{"c", 1, peerrpc.CutMark, 3, false},
			{"c", 2, peerrpc.CutPause, 3, true},
			{"c", 1, peerrpc.CutPause, 3, false},
			{"c", 2, peerrpc.CutPause, 3, false},
			{"c", 1, peerrpc.CutMark, 3, false},
			{"c", 2, peerrpc.CutMark, 3, true},
			{"c", 2, peerrpc.CutMark, 3, false},
		} {
			call := &peerrpc.BackupCut{Point: point, Round: test.round, Step: test.step, Groups: test.groups}
			if err := s.nodes["a"].HandleCut(test.from, call); (err == nil) != test.taken {
				t.Errorf("%+v: %v", test, err)
			}
		}
	})
}

func TestReaderEndsAtALaterPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSite(t)
		s.bodies = make([]backup.Body, 2)
		point, replica := s.assignToStranger(t), testReplica{testNode{s, "a"}, 1}
		must(t, replica.CommitPoint(t.Context(), point))
		reader, _, err := s.nodes["a"].runner.openReplica(t.Context(), func(error) {}, 1, point, time.Second)
		must(t, err)
		defer reader.close()
		read := 0
		err = reader.eachBody(0, 2, func(backup.Body) error {
			read++
			return replica.CommitPoint(t.Context(), backup.NewID(time.Now()))
		})
		if read != 1 || !errors.Is(err, errOvertaken) {
			t.Errorf("%d bodies were read: %v", read, err)
		}
	})
}
