package snapshot

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/storage"
)

const (
	// pageBytes is the size of the rows in one reply.
	pageBytes = 1 << 20
	// idleTimeout is how long a snapshot is kept without a request. It is short, because a snapshot keeps compactions
	// from freeing disk space.
	idleTimeout = 2 * time.Minute
)

// outgoingSnapshot is a snapshot that another node is reading. Each node can read one at a time.
type outgoingSnapshot struct {
	id       [16]byte
	lastUsed atomic.Int64 // in Unix seconds

	mu   sync.Mutex            // held while the rows are read
	rows *storage.NodeSnapshot // nil once the snapshot is closed
}

// close releases the snapshot's rows. It can be called again.
func (o *outgoingSnapshot) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.rows != nil {
		o.rows.Close()
		o.rows = nil
	}
}

// readPage fills in the reply with the next rows. It refuses once the snapshot is closed.
func (o *outgoingSnapshot) readPage(call *peerrpc.SnapshotPage) (err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.rows == nil {
		return peerrpc.ErrRefused
	}
	call.Reply.Rows, call.Reply.Last, err = o.rows.Page(make([]byte, 0, pageBytes), call.Store, call.After, pageBytes)
	return err
}

// HandleBegin takes a snapshot for another node.
func (s *Service) HandleBegin(from string, call *peerrpc.SnapshotBegin) error {
	ctx, cancel := context.WithTimeout(context.Background(), idleTimeout)
	defer cancel()
	rows, err := s.node.TakeSnapshot(ctx)
	if err != nil {
		return err
	}
	out := &outgoingSnapshot{id: call.ID, rows: rows}
	out.lastUsed.Store(time.Now().Unix())
	call.Reply = peerrpc.SnapshotOffer{Format: storage.Format, DiskBytes: rows.DiskBytes()}
	for group := range uint16(s.o.Groups + 1) {
		applied, err := rows.Applied(group)
		if err != nil {
			out.close()
			return err
		}
		call.Reply.Applied = append(call.Reply.Applied, applied)
	}
	s.replaceSnapshot(from, out)
	s.o.Log.Info("sending a snapshot to another node", "node", from, "bytes", call.Reply.DiskBytes)
	return nil
}

// HandlePage reads a page of the caller's snapshot.
func (s *Service) HandlePage(from string, call *peerrpc.SnapshotPage) error {
	out := s.findSnapshot(from, call.ID)
	if out == nil {
		return peerrpc.ErrRefused
	}
	out.lastUsed.Store(time.Now().Unix())
	err := out.readPage(call)
	if err != nil {
		s.o.Repeated.Error("cannot serve a snapshot request from another node", "node", from, "err", err)
	}
	return err
}

// HandleEnd releases the caller's snapshot.
func (s *Service) HandleEnd(from string, call *peerrpc.SnapshotEnd) error {
	if s.findSnapshot(from, call.ID) == nil {
		return peerrpc.ErrRefused
	}
	s.replaceSnapshot(from, nil)
	return nil
}

// findSnapshot returns the snapshot that a node is reading, or nil if it has none with this ID.
func (s *Service) findSnapshot(node string, id [16]byte) *outgoingSnapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	if out := s.outgoing[node]; out != nil && out.id == id {
		return out
	}
	return nil
}

// replaceSnapshot closes the snapshot that a node is reading. If next is not nil, it becomes the node's snapshot.
func (s *Service) replaceSnapshot(node string, next *outgoingSnapshot) {
	s.mu.Lock()
	old := s.outgoing[node]
	delete(s.outgoing, node)
	if next != nil {
		s.outgoing[node] = next
	}
	s.mu.Unlock()
	if old != nil {
		old.close()
	}
}

// closeUnusedSince releases the snapshots whose last request came before a time.
func (s *Service) closeUnusedSince(unixSeconds int64) {
	s.mu.Lock()
	var idle []string
	for node, out := range s.outgoing {
		if out.lastUsed.Load() < unixSeconds {
			idle = append(idle, node)
		}
	}
	s.mu.Unlock()
	for _, node := range idle {
		s.replaceSnapshot(node, nil)
	}
}
