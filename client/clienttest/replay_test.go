package clienttest_test

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/wire"
)

// seqsOf returns the numbers of the messages of a replay, and the position that its error names, or 0.
func (s *service) seqsOf(o client.ReplayOptions) (seqs []uint64, resume uint64) {
	s.t.Helper()
	for m, err := range s.Replay(s.t.Context(), "box", o) {
		if gone, ok := errors.AsType[*client.PositionGoneError](err); ok {
			return seqs, gone.Oldest
		} else if err != nil {
			s.t.Fatal(err)
		}
		seqs = append(seqs, m.Seq)
	}
	return seqs, 0
}

// replays checks the results of seqsOf.
func (s *service) replays(o client.ReplayOptions, want string) {
	s.t.Helper()
	if got := fmt.Sprint(s.seqsOf(o)); got != want {
		s.t.Errorf("%+v: got %s, want %s", o, got, want)
	}
}

// A reader that still has the former key of its identity stops, and calls no message forged.
func TestReadingAcrossARekey(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ann, sam := tellingAnn(t, cluster)
		sam.send("before")
		follower, peeker := cluster.Connect(cluster.Identity("ann")), cluster.Connect(cluster.Identity("ann"))
		filter := client.PeekFilter{Mailbox: "box"}
		sure(client.Collect(peeker.Peek(t.Context(), filter)))
		next, stop := iter.Pull2(follower.Replay(t.Context(), "box", client.ReplayOptions{Follow: true}))
		defer stop()
		next()
		ann.rekey()
		sam.restart()
		sam.send("after")
		m, followed, _ := next()
		_, peeked := client.Collect(peeker.Peek(t.Context(), filter))
		for _, err := range []error{followed, peeked} {
			if !errors.Is(err, client.CodeKeyChanged) || !strings.Contains(err.Error(), "this identity was rekeyed") {
				t.Errorf("got %+v, %v", m, err)
			}
		}
		if all := ann.replay(); len(all) != 2 || all[1].Err != nil {
			t.Errorf("the new key reads %+v", all)
		}
	})
}

// A replay does not pass a message whose key is only on another host so far.
func TestReplayStopsAtAKeyOfAnotherHost(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ann, sam := tellingAnn(t, cluster, client.KeysSetting(false), client.TTLSetting(longTTL))
		sam.send("before")
		o, dir := cluster.Identity("ann"), filepath.Join(t.TempDir(), "keyring")
		o.KeyStore = sure(client.OpenKeyStore(dir))
		for _, path := range sure(files.Glob(ann.file("keyring"), "*.keys")) {
			sure(0, files.WriteFile(filepath.Join(dir, filepath.Base(path)), sure(files.ReadFile(path)), 0o600))
		}
		cluster.Advance(35 * oneDay)
		ann.peek() // creates the next key
		sam.restart()
		sam.send("after")
		next, stop := iter.Pull2(cluster.Connect(o).Replay(t.Context(), "box", client.ReplayOptions{}))
		defer stop()
		if m, err, _ := next(); err != nil || m.Err != nil {
			t.Fatalf("got %+v, %v", m, err)
		}
		if m, err, _ := next(); !errors.Is(err, client.CodeNoKey) {
			t.Errorf("got %+v, %v", m, err)
		}
	})
}

// Messages that are older than removed ones are replayed before position_gone, which names the next one that exists.
func TestReplayAroundRemovedMessages(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ann, sam := tellingAnn(t, cluster, client.KeepSetting(oneDay), client.KeepMessagesSetting(2))
		for _, stays := range []bool{true, true, false, true, false, false, false} {
			if stays {
				sam.send("stays", client.After(time.Hour))
			} else {
				sam.send("read")
			}
		}
		ann.gets("read", "read", "read", "read") // 3 and 5 are removed
		for from, want := range [][]uint64{
			{1, 2, 4, 6, 7, 0}, {1, 2, 4}, {2, 4}, {4}, {4, 6}, {6}, {6, 7, 0}, // the last number is the error's
		} {
			if seqs, resume := ann.seqsOf(client.ReplayOptions{From: uint64(from)}); !slices.Equal(
				append(seqs, resume), want) {
				t.Errorf("from %d: %v and then %d, want %v", from, seqs, resume, want)
			}
		}
		var position uint64
		var positions []uint64
		for range ann.Replay(t.Context(), "box", client.ReplayOptions{Position: &position}) {
			positions = append(positions, position)
		}
		if !slices.Equal(positions, []uint64{2, 4, 6, 7, 8}) {
			t.Errorf("the positions are %v", positions)
		}
		ann.replays(client.ReplayOptions{Since: time.Unix(1, 0)}, "[1 2] 4")
	})
}

// A replay without a position passes a gap that lies between two of its pages.
func TestPagedReplayPassesOldGaps(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ann, sam := tellingAnn(t, cluster, client.KeepSetting(oneDay), client.KeepMessagesSetting(1))
		for range 3 {
			sam.send(strings.Repeat("x", wire.BodyBytes), client.After(time.Hour))
			sam.send("read")
			ann.gets("read")
		}
		seqs, resume := ann.seqsOf(client.ReplayOptions{})
		if !slices.Equal(seqs, []uint64{1, 3, 5, 6}) || resume != 0 {
			t.Errorf("got %v and then %d", seqs, resume)
		}
	})
}

// The gap is reported before and after the dead letter's row is deleted. The pieces before it are not a gap.
func TestReplayReportsAnExpiredDeadLetter(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ann, sam := tellingAnn(t, cluster, client.KeepSetting(oneDay), timeSetting(wire.SettingDeadKeep, time.Hour),
			client.OpensSetting(client.OpensAll))
		large := sure(sam.SendReader(t.Context(), "box", bytes.NewReader(largeBody()), client.After(oneDay))).Seq
		sam.send("dies")
		noError(t, sure(ann.Receive(t.Context(), "box"))[0].Nack(t.Context(), client.Final()))
		sam.send("stays")
		for _, wait := range []time.Duration{61 * time.Minute, time.Hour} {
			cluster.Advance(wait)
			ann.replays(client.ReplayOptions{From: 1}, fmt.Sprintf("[%d] %d", large, large+2))
			ann.replays(client.ReplayOptions{From: large + 2}, fmt.Sprintf("[%d] 0", large+2))
		}
	})
}

func TestStrictReplayReportsDeliberateGaps(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ann, sam := tellingAnn(t, cluster, client.KeepSetting(oneDay))
		sam.send("stays")
		sam.send("expires", client.TTL(time.Minute))
		sam.send("stays")
		ann.replays(client.ReplayOptions{Strict: true}, "[1 2 3] 0")
		for _, wait := range []time.Duration{3 * time.Minute, time.Hour} {
			cluster.Advance(wait)
			ann.replays(client.ReplayOptions{From: 1}, "[1 3] 0")
			ann.replays(client.ReplayOptions{Strict: true}, "[1] 3")
			ann.replays(client.ReplayOptions{From: 3, Strict: true}, "[3] 0")
		}
	})
}

func TestReplayCursorNamesItsMailbox(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ann, sam := tellingAnn(t, cluster)
		ctx, cursor := t.Context(), client.Cursor{Seq: 1}
		o := client.ReplayOptions{Cursor: &cursor}
		sam.send("one")
		ann.replays(o, "[1] 0")
		saved := sure(cursor.MarshalText())
		for range 5 { // These are more pages than a replay fetches ahead.
			sam.send(strings.Repeat("x", wire.BodyBytes))
		}
		ann.replays(o, "[2 3 4 5 6] 0")
		noError(t, cursor.UnmarshalText(saved))
		running, stop := iter.Pull2(ann.Replay(ctx, "box", client.ReplayOptions{}))
		defer stop()
		running()
		time.Sleep(time.Second)

		export := ann.export()
		noError(t, ann.DeleteMailbox(ctx, "box"))
		noError(t, ann.imports(export, ""))
		_, err := client.Collect(ann.Replay(ctx, "box", o))
		wantCode(t, err, client.CodePreconditionFailed)
		for m := new(client.StoredMessage); m != nil; {
			m, err, _ = running()
		}
		wantCode(t, err, client.CodeMailboxGone)

		noError(t, ann.DeleteMailbox(ctx, "box"))
		sure(ann.CreateMailbox(ctx, "box"))
		ann.send("one")
		ann.send("two")
		_, err = client.Collect(ann.Replay(ctx, "box", o))
		wantCode(t, err, client.CodePreconditionFailed)
		ann.replays(client.ReplayOptions{From: cursor.Seq}, "[2] 0")
	})
}
