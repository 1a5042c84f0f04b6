package bodies

import (
	"context"
	"errors"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/sys/prefetch"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// ErrBody means that a body does not match the digest that was stored with it.
var ErrBody = errors.New("the message body does not match its stored digest")

// Read returns the body record of a message from memory, from the local disk or from another node. The caller must not
// modify it.
func (g *Group) Read(a storage.Address) ([]byte, error) {
	if a.Shared.Length > 0 {
		return g.readJoinedBody(&a)
	}
	record, err := g.readLocalBody(&a)
	if err != nil {
		return g.fetchUnreadableBody(a, err)
	}
	return record, nil
}

// fetchUnreadableBody fetches a body from another node after the local read has failed with err. It logs a warning,
// unless the body is known to be missing since a snapshot.
func (g *Group) fetchUnreadableBody(a storage.Address, err error) ([]byte, error) {
	fetched, fetchErr := g.fetchBody(&a)
	if fetchErr != nil {
		return nil, errors.Join(err, fetchErr)
	}
	if a.Index < g.missingBelow.Load() {
		return fetched, nil // known to be missing since a snapshot, so this is no damage
	}
	g.o.Repeated.Warn("message body is missing or damaged on this node and was fetched from another node",
		"group", g.id,
		"index", a.Index, "term", a.Term, "offset", a.Offset, "length", a.Length, "err", err)
	return fetched, nil
}

// readLocalBody returns a body from the log or, if it was relocated, from bodies/.
func (g *Group) readLocalBody(a *storage.Address) ([]byte, error) {
	record, err := g.readBodyFromLog(a)
	if err == nil {
		return record, nil
	}
	relocated, missing := g.readRelocatedBody(a)
	if missing != nil {
		return nil, errors.Join(err, missing)
	}
	return relocated, nil
}

// readRelocatedBody reads a body from bodies/, and verifies its digest.
func (g *Group) readRelocatedBody(a *storage.Address) ([]byte, error) {
	record, err := g.stores.Body(g.id, a)
	if err == nil {
		err = Verify(record, a)
	}
	return record, err
}

// isRelocated reports whether bodies/ has an intact copy of a body.
func (g *Group) isRelocated(a *storage.Address) bool {
	_, err := g.readRelocatedBody(a)
	return err == nil
}

// readBodyFromLog returns a body from the entry cache or the journal.
func (g *Group) readBodyFromLog(a *storage.Address) ([]byte, error) {
	record, err := g.log.Body(a.Index, a.Term, int(a.Offset), int(a.Length))
	prefetch.Start(record)
	if err != nil {
		return nil, err
	}
	return record, Verify(record, a)
}

// Verify returns [ErrBody] unless a body record matches the digest in an address.
func Verify(record []byte, a *storage.Address) error {
	if len(record) == 0 || !a.Matches(machine.StoredDigest(record)) {
		return ErrBody
	}
	return nil
}

// fetchBody asks the other nodes for the body record of a message.
func (g *Group) fetchBody(a *storage.Address) ([]byte, error) {
	return g.fetchPart(a, int(a.Length), func(record []byte) bool { return Verify(record, a) == nil })
}

// fetchPart asks the other nodes for size bytes of a log entry, beginning at an address, and returns a reply that good
// accepts. It waits for at most one Raft timeout.
func (g *Group) fetchPart(from *storage.Address, size int, good func([]byte) bool) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), g.o.RaftTimeout)
	defer cancel()
	if g.losesBody(from.Index) {
		return nil, raftlog.ErrNotFound
	}
	return g.replica.Fetch(ctx, from.Index, from.Term, int(from.Offset), size, good)
}

// losesBody reports whether a test simulates that no other node has the bodies of an entry.
func (g *Group) losesBody(index uint64) bool {
	loses := g.o.LosesBody
	return loses != nil && loses(index)
}

// ReadEntryPart returns a part of an entry that another node asks for. If the entry is no longer in the journal, the
// part has the relocated bodies in their places and zeros between them. Other nodes may ask before this one has
// started.
func (s *Service) ReadEntryPart(group uint16, index, term uint64, off, size int) ([]byte, error) {
	g, unpin := s.node.PinGroup(group)
	defer unpin()
	if g == nil {
		return nil, raftlog.ErrNotFound
	}
	part, err := g.log.Body(index, term, off, size)
	if err != nil {
		return s.stores.RelocatedPart(group, index, term, off, size)
	}
	return part, nil
}

// stretchExtent returns the address of the first body of a stretch, and the number of bytes from there to the end of
// the last one. A stretch is a list of messages whose bodies lie close together in one log entry.
func stretchExtent(stretch []storage.Placed) (first *storage.Address, size int) {
	first, last := &stretch[0].Address, &stretch[len(stretch)-1].Address
	return first, int(last.Offset + last.Length - first.Offset)
}

// sliceBody returns the body record at address a from a part of its entry that begins at first, nil if the part does
// not reach that far.
func sliceBody(part []byte, first, a *storage.Address) []byte {
	if from := a.Offset - first.Offset; int(from+a.Length) <= len(part) {
		return part[from:][:a.Length]
	}
	return nil
}
