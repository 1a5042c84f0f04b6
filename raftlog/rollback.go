package raftlog

import (
	"github.com/sealmq/sealmq/internal/codec"
)

// A node cannot tell whether its data directory is an older copy: everything in an older copy fits together. But the
// node has told the others how far its log was durable. So each node remembers the last such number of every other one.
// It sends that number as a reminder on every new connection, before anything else, and asks for a new one every
// second. A node that is reminded of more than it has must not vote or acknowledge anything: it ends.

// remembered is what a node last said of its log: how far it was durable, and in which process of which replica.
type remembered struct {
	replica  string
	process  [16]byte
	position uint64
}

// reminder tells a node how far it has said that its log was durable, and in which process it said so. position is 0 if
// nothing is remembered. The node answers how far its log is durable now.
type reminder struct {
	process  [16]byte
	position uint64
}

// durablePosition is how far a node's journal is durable. See [Options.Reach].
type durablePosition uint64

func appendReminder(dst []byte, a reminder) []byte {
	return codec.AppendU64(append(dst, a.process[:]...), a.position)
}

func parseReminder(b []byte) (reminder, error) {
	r := codec.NewReader(b)
	a := reminder{process: r.Array16(), position: r.U64()}
	return a, finishDecoding(&r, "reminder")
}

func appendDurablePosition(dst []byte, at durablePosition) []byte {
	return codec.AppendU64(dst, uint64(at))
}

func parseDurablePosition(b []byte) (durablePosition, error) {
	r := codec.NewReader(b)
	at := durablePosition(r.U64())
	return at, finishDecoding(&r, "reminder reply")
}

// answerReminder compares the durable position that a peer remembers of this node with the journal, and returns the
// current position. If the peer remembers more than the journal has, the data was rolled back, and the host fails with
// [ErrForgotten].
func (h *Host) answerReminder(a reminder) (durablePosition, error) {
	if h.o.Reach == nil {
		return 0, nil
	}
	began, now := h.o.Reach()
	has := began
	if a.process == h.process {
		has = now
	}
	if a.position > has {
		return 0, h.reportFatal(ErrForgotten)
	}
	return durablePosition(now), nil
}

// reminderFor returns the durable position that a replica of the peer has last reported, or the zero reminder if the
// last report came from another replica.
func (p *peer) reminderFor(replica string) reminder {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.remembered.replica != replica {
		return reminder{}
	}
	return reminder{p.remembered.process, p.remembered.position}
}

// remember stores the durable position that the peer has just reported.
func (p *peer) remember(m remembered) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.remembered = m
}

// wasReminded reports whether this process of a replica has passed the rollback check, or needs none because no
// position of the replica is remembered.
func (p *peer) wasReminded(replica string, process [16]byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.remembered.replica != replica || p.remembered.process == process || p.remembered.position == 0
}

// sendReminder tells the peer the durable position that it last reported, so that it can detect a rollback, and stores
// the current position from its reply. Nothing else may use the connection yet.
func (l *link) sendReminder(c *conn, w welcome) error {
	payload := appendReminder(nil, l.peer.reminderFor(w.node))
	front := append(appendHead(nil, head{typ: frameReminder, size: len(payload)}), payload...)
	if err := c.send(nil, nil, front, nil); err != nil {
		return err
	}
	var buf [smallFrameBytes]byte
	h, b, err := c.readSmallFrame(&buf)
	if err != nil {
		return err
	}
	if h.typ != frameReminderReply {
		return errRefused
	}
	at, err := parseDurablePosition(b)
	if err == nil {
		l.peer.remember(remembered{w.node, w.process, uint64(at)})
	}
	return err
}

// refreshDurablePosition asks a connected peer how far its journal is durable now, and remembers the reply. It ignores
// failures.
func (h *Host) refreshDurablePosition(p *peer) {
	c, _ := p.control.currentConn()
	if c == nil {
		return
	}
	s, err := p.control.startCall(request{
		typ: frameReminder, payload: appendReminder(nil, p.reminderFor(c.replica)),
		timeout: reportEvery, stop: h.ctx.Done(),
	})
	if err != nil {
		return
	}
	b, err := s.awaitReply(h.ctx.Done())
	if err != nil {
		return
	}
	at, err := parseDurablePosition(b)
	if now, _ := p.control.currentConn(); err == nil && now == c { // else another process may have answered
		p.remember(remembered{c.replica, c.process, uint64(at)})
	}
}
