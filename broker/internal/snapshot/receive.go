package snapshot

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

const (
	// RetryDelay is how long a node waits before it repeats a request or a transfer.
	RetryDelay = time.Second
	// pageTimeout is how long the request for a page is repeated before the snapshot is given up.
	pageTimeout = time.Minute
	// logInterval is how often the progress is logged.
	logInterval = 10 * time.Second
	// paceDivisor limits copying to half of the time, because the source also serves clients.
	paceDivisor = 2
	// slackBytes allows for rows that the size in an offer leaves out, because it counts only files.
	slackBytes = 16 << 20
)

// ErrLocal marks the errors of the receiving node, against which another source would not help.
var ErrLocal = errors.New("writing the snapshot")

// WriteError marks an error of the stores with [ErrLocal], unless it says that the snapshot itself is damaged.
func WriteError(err error) error {
	if err == nil || errors.Is(err, storage.ErrDamaged) {
		return err
	}
	return errors.Join(ErrLocal, err)
}

// Host is the part of [raftlog.Host] through which a transfer reaches the other nodes.
type Host interface {
	Reachable(node string) bool
	CallPeer(ctx context.Context, node string, request []byte) ([]byte, error)
	Stand(applied map[uint16]uint64)
}

// Transfer copies the rows of some groups from other nodes. Different groups may come from different nodes.
type Transfer struct {
	Needed   []uint16 // the groups that are still to be copied
	MinIndex uint64   // a snapshot must not end before this index

	// These functions are optional.
	RateLimit    func() int64                   // returns bytes per second, or 0 for no limit
	Wanted       func() bool                    // returns false to give the transfer up
	BeforeCommit func(at storage.Applied) error // is called when a group has all its rows, but is still absent
	AfterCommit  func(group uint16) error       // is called when the group is present, and may add to Needed

	service  *Service
	host     Host
	stores   *storage.Stores
	retained map[uint16]uint64 // the other nodes keep each group's entries after this index

	// These fields describe the snapshot that is being read.
	source        string
	id            [16]byte
	offer         peerrpc.SnapshotOffer
	receivedBytes int64
	loggedAt      time.Time
}

// NewTransfer returns a transfer of groups into stores. No replica of these groups may be running on the stores.
func (s *Service) NewTransfer(host Host, stores *storage.Stores, groups ...uint16) *Transfer {
	return &Transfer{Needed: groups, service: s, host: host, stores: stores, retained: map[uint16]uint64{}}
}

// TrySources tries each source once, and returns nil as soon as no group is needed any more. Unless the error is
// [ErrLocal], it can be called again for the remaining groups.
func (t *Transfer) TrySources(ctx context.Context, sources []string) error {
	if err := t.service.node.MeasureDisk(); err != nil {
		return errors.Join(ErrLocal, err)
	}
	why := errors.New("no other node is reachable; if the nodes that this one knows have been removed, add a " +
		"present one to cluster.members")
	for i, source := range sources {
		tried := slices.Contains(sources[:i], source)
		if source == t.service.o.Self || !t.host.Reachable(source) || tried || ctx.Err() != nil {
			continue
		}
		err := t.copyFrom(ctx, source)
		if err == nil || errors.Is(err, ErrLocal) {
			return err
		}
		why = fmt.Errorf("node %s: %w", source, err)
	}
	return why
}

// copyFrom copies those of the needed groups that one node has. It returns nil if none is left.
func (t *Transfer) copyFrom(ctx context.Context, source string) error {
	t.source = source
	rand.Read(t.id[:])
	begin := &peerrpc.SnapshotBegin{ID: t.id}
	err := t.callSource(ctx, begin)
	if err == nil || errors.Is(err, peerrpc.ErrMalformed) { // The source has replied, so it holds a snapshot.
		defer t.callSource(context.WithoutCancel(ctx), &peerrpc.SnapshotEnd{ID: t.id})
	}
	if err != nil {
		return err
	}
	t.offer = begin.Reply
	if err := t.checkOffer(); err != nil {
		return err
	}
	t.receivedBytes = 0
	t.loggedAt = time.Now()
	t.service.Progress.TotalBytes.Store(uint64(t.offer.DiskBytes))
	var lacked error
	began := false
	for i := 0; i < len(t.Needed); {
		group := t.Needed[i]
		if err := t.checkGroupIndex(group); err != nil {
			lacked = err
			i++
			continue
		}
		if !began {
			t.service.o.Log.Info("copying a snapshot from another node", "node", source, "bytes", t.offer.DiskBytes)
			began = true
		}
		t.requestLogRetention()
		if err := t.copyGroup(ctx, group); err != nil {
			return err
		}
		t.Needed = slices.Delete(t.Needed, i, i+1)
	}
	return lacked
}

// callSource sends a request to the node whose snapshot is being read, and fills in the reply.
func (t *Transfer) callSource(ctx context.Context, call peerrpc.Call) error {
	return peerrpc.Transport(t.host.CallPeer).Call(ctx, t.source, call)
}

// checkOffer returns an error if this node cannot use any group of the offered snapshot.
func (t *Transfer) checkOffer() error {
	s := t.service
	needed := t.offer.DiskBytes + t.offer.DiskBytes/4
	free := s.node.FreeBytes()
	s.Progress.NoRoom.Store(free < needed)
	switch {
	case t.offer.Format != storage.Format:
		return fmt.Errorf("the source node's stores have format %d, but this program supports format %d",
			t.offer.Format, storage.Format)
	case free < needed:
		return fmt.Errorf("the snapshot needs %d bytes, but only %d are free; free some space on this node's disk",
			needed, free)
	case len(t.offer.Applied) != s.o.Groups+1:
		return fmt.Errorf("the source node has %d groups, but this node has %d", len(t.offer.Applied), s.o.Groups+1)
	}
	return nil
}

// checkGroupIndex returns an error unless this node's log of a group can continue after the offered snapshot.
func (t *Transfer) checkGroupIndex(group uint16) error {
	index := t.offer.Applied[group].Index
	log := t.service.node.Log(group)
	switch base, _ := log.Base(); {
	case index == 0:
		return fmt.Errorf("the source node does not have group %d", group)
	case index < t.MinIndex:
		return fmt.Errorf("the snapshot of group %d ends at index %d, but the leader is at %d",
			group, index, t.MinIndex)
	case !raftlog.CanGoOnBehind(log, index):
		return fmt.Errorf("the snapshot of group %d ends at index %d, but this node's log begins at %d",
			group, index, base)
	}
	return nil
}

// requestLogRetention makes the other nodes keep the log entries that follow the snapshot.
func (t *Transfer) requestLogRetention() {
	for _, group := range t.Needed {
		if t.checkGroupIndex(group) == nil {
			t.retained[group] = t.offer.Applied[group].Index
		}
	}
	t.host.Stand(maps.Clone(t.retained))
}

// copyGroup copies the rows of one group from the source, checks them, and makes the group present in the stores.
func (t *Transfer) copyGroup(ctx context.Context, group uint16) error {
	writer, err := t.stores.Graft(group)
	if err != nil {
		return errors.Join(ErrLocal, err)
	}
	for _, store := range [...]storage.Kind{storage.State, storage.Keys} {
		if err := t.copyRows(ctx, writer, store); err != nil {
			return err
		}
	}
	at := t.offer.Applied[group]
	err = writer.Check(at)
	if err == nil && t.BeforeCommit != nil {
		err = t.BeforeCommit(at)
	}
	if err == nil {
		err = writer.Finish()
	}
	if err == nil && t.AfterCommit != nil {
		err = t.AfterCommit(group)
	}
	return WriteError(err)
}

// copyRows copies the rows that one store has of a group.
func (t *Transfer) copyRows(ctx context.Context, to *storage.Graft, store storage.Kind) error {
	pace := background.NewPace(paceDivisor)
	rate := background.NewRate(0)
	for last := false; !last; {
		if t.Wanted != nil && !t.Wanted() {
			return errors.New("the move was taken back")
		}
		page := &peerrpc.SnapshotPage{ID: t.id, Store: store, After: to.Behind(store)}
		if err := t.fetchPage(ctx, page); err != nil {
			return err
		}
		rows := page.Reply.Rows
		last = page.Reply.Last
		if !last && len(rows) == 0 {
			return peerrpc.ErrMalformed
		}
		pastGroup, err := to.Add(store, rows)
		if err != nil {
			return WriteError(err)
		}
		if pastGroup {
			break // Most of this page may belong to other groups, so its bytes do not count.
		}
		if err := t.countBytes(len(rows)); err != nil {
			return err
		}
		if t.RateLimit != nil {
			rate.BytesPerSecond = t.RateLimit()
			rate.Wait(ctx, len(rows))
		}
		pace.Rest(ctx)
	}
	return nil
}

// fetchPage repeats the request for a while if the connection fails, because the source still has the snapshot.
func (t *Transfer) fetchPage(ctx context.Context, page *peerrpc.SnapshotPage) error {
	for start := time.Now(); ; {
		err := t.callSource(ctx, page)
		if loses := t.service.o.LosesPage; loses != nil && loses(peerrpc.EncodeRequest(page)) {
			err = errors.New("connection lost")
		}
		replied := err == nil || errors.Is(err, peerrpc.ErrRefused) || errors.Is(err, peerrpc.ErrMalformed)
		if replied || time.Since(start) > pageTimeout {
			return err
		}
		if err := beat.Sleep(ctx, RetryDelay); err != nil {
			return err
		}
	}
}

// countBytes records the progress. It returns an error if far more bytes arrive than the source has offered, because
// the disk may have no room for them.
func (t *Transfer) countBytes(n int) error {
	t.receivedBytes += int64(n)
	t.service.Progress.DoneBytes.Store(uint64(t.receivedBytes))
	if t.receivedBytes > 2*t.offer.DiskBytes+slackBytes {
		return fmt.Errorf("%w: received %d bytes, but expected %d",
			peerrpc.ErrMalformed, t.receivedBytes, t.offer.DiskBytes)
	}
	if time.Since(t.loggedAt) > logInterval {
		t.loggedAt = time.Now()
		t.service.o.Log.Info("copying a snapshot from another node", "node", t.source, "taken_bytes", t.receivedBytes,
			"bytes", t.offer.DiskBytes)
	}
	return nil
}
