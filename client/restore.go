package client

import (
	"time"

	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

// Restore describes a restore of the cluster from a backup. Messages that were sent after the backup are lost. Messages
// that were acknowledged after the backup are redelivered, with the same [Message.ID] and a higher [Message.Seq]. All
// leases become invalid.
//
// The nodes report this information, and the client cannot verify it.
type Restore struct {
	Incarnation uint64    // see [Client.Incarnation]
	At          time.Time // the time of the restore, not of the backup

	// RecoveryPoint is the time of the backup, by the cluster's clock. Messages that were stored after it may be lost.
	// It is zero, like the fields below, if the backup was created below feature level 7.
	RecoveryPoint time.Time
	// Exact reports whether the backup shows all mailboxes at one instant.
	Exact bool
	// From is the incarnation that created the backup. If that is not the last incarnation that a program has used, the
	// program may also have lost messages from before the recovery point.
	From uint64
}

// restoreOf returns what a node's hello says about the last restore.
func restoreOf(hello *wire.HelloReply) Restore {
	r := Restore{Incarnation: hello.Incarnation, At: wire.RestoredAt(hello.Incarnation)}
	if from := hello.RestoredFrom(); from.PointMillis != 0 {
		r.RecoveryPoint, r.Exact, r.From = transport.TimeOf(from.PointMillis), from.Exact, from.Incarnation
	}
	return r
}

// LastRestore describes the restore that began the present incarnation of the cluster. Its time is zero if the cluster
// was never restored. It makes no request, so call [Client.Health] once to have an idle client notice a restore.
func (c *Client) LastRestore() Restore {
	if c.isZero() {
		return Restore{}
	}
	return restoreOf(c.transport.Hello())
}

// Incarnation returns a number that increases each time the cluster is restored from a backup. A program can store it
// to detect a restore that happened while the program was not running.
func (c *Client) Incarnation() uint64 {
	if c.isZero() {
		return 0
	}
	return c.transport.Incarnation()
}
