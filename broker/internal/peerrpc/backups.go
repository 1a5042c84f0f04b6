package peerrpc

import (
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// BackupProgress asks the node that writes a backup how far it is.
type BackupProgress struct {
	Point    [16]byte
	Detailed bool // the reply has the exactness and the error that is being retried

	Reply BackupReport
}

func (*BackupProgress) Op() Op { return 5 }

func (c *BackupProgress) RequestFields(f *Fields) {
	f.ID(&c.Point)
	if f.Trailing(c.Detailed) {
		f.Bool(&c.Detailed)
		f.Require(c.Detailed)
	}
	f.End()
}

func (c *BackupProgress) ReplyFields(f *Fields) {
	f.Version()
	U64(f, &c.Reply.DoneBytes)
	U64(f, &c.Reply.TotalBytes)
	U64(f, &c.Reply.OldestSecretsMillis)
	f.Embed(c.Reply.Backup.Append, c.Reply.Backup.Read)
	if c.Detailed {
		U8(f, &c.Reply.Backup.Exactness)
		Bytes16(f, &c.Reply.Retrying)
	}
	Rest(f, &c.Reply.Failure)
}

// BackupReport is the progress of a backup run. The run has ended if Backup or Failure is set.
type BackupReport struct {
	DoneBytes, TotalBytes int64
	OldestSecretsMillis   int64 // when the oldest run began whose secrets are still at the destination
	Backup                storage.Backup
	Failure               string
	Retrying              string // the error of a request to the destination that is being repeated
}

// BackupCut asks the leader of some groups for a step towards points that lie at one instant.
type BackupCut struct {
	Point  [16]byte
	Round  uint64 // counts the tries for this point, from 1
	Step   CutStep
	Groups storage.GroupSet

	Indexes []uint64 // the reply to [CutMark]: the entry with the point for each group, in ascending order of groups
}

// CutStep is a step of a [BackupCut].
type CutStep uint8

// The values of [CutStep].
const (
	CutCheck  CutStep = 0 // confirm that the node could pause
	CutPause  CutStep = 1 // hold new commands back
	CutMark   CutStep = 2 // commit the point ahead of those commands
	CutResume CutStep = 3 // end the pause without a point
)

// maxCutGroups is the capacity of a [storage.GroupSet].
const maxCutGroups = 64

func (*BackupCut) Op() Op { return 34 }

func (c *BackupCut) RequestFields(f *Fields) {
	f.ID(&c.Point)
	U64(f, &c.Round)
	U8(f, &c.Step)
	f.Require(c.Step <= CutResume)
	U64(f, &c.Groups)
	f.End()
}

func (c *BackupCut) ReplyFields(f *Fields) {
	f.Version()
	restList(f, 8, &c.Indexes, maxCutGroups, func(index *uint64) { U64(f, index) })
}

// FollowLedger asks the leader of a mail group to give effect to all that the ledger has about its mailboxes.
type FollowLedger struct{ Group uint16 }

func (*FollowLedger) Op() Op { return 35 }

func (c *FollowLedger) RequestFields(f *Fields) {
	U16(f, &c.Group)
	f.End()
}

func (*FollowLedger) ReplyFields(f *Fields) { f.Version() }

// LacksPoint asks the leader of a group whether that has never come to a backup's point.
type LacksPoint struct {
	Group  uint16
	Point  [16]byte
	IsKept bool // the group cannot have forgotten the point

	Lacks bool
}

func (*LacksPoint) Op() Op { return 37 }

func (c *LacksPoint) RequestFields(f *Fields) {
	U16(f, &c.Group)
	f.ID(&c.Point)
	f.Bool(&c.IsKept)
	f.End()
}

func (c *LacksPoint) ReplyFields(f *Fields) {
	f.Version()
	f.Bool(&c.Lacks)
	f.End()
}

// Verdict says whether a node can use a backup destination.
type Verdict struct {
	Tested bool
	Reason string // why the test failed or was not run; empty if it passed
}

func (c *Verdict) ReplyFields(f *Fields) {
	f.Version()
	f.Bool(&c.Tested)
	Rest(f, &c.Reason)
}

// DestinationTrial asks a node to test a new backup destination. The caller repeats it until the test has ended.
type DestinationTrial struct {
	ID      [16]byte
	Signer  [32]byte
	Address string
	Verdict
}

func (*DestinationTrial) Op() Op { return 8 }

func (c *DestinationTrial) RequestFields(f *Fields) {
	f.ID(&c.ID)
	f.Fixed(c.Signer[:])
	Bytes16(f, &c.Address)
	f.End()
}

// DestinationCheck asks for the result of a node's last periodic test of a backup destination.
type DestinationCheck struct {
	Address string
	Verdict
	// WithinMillis, unless it is 0, asks for a test that has also written, and began at most so long ago. A node
	// without one begins it, and replies that it has not tested.
	WithinMillis uint64
}

func (*DestinationCheck) Op() Op { return 9 }

func (c *DestinationCheck) RequestFields(f *Fields) {
	f.Unused(16 + 32)
	Bytes16(f, &c.Address)
	if f.Trailing(c.WithinMillis != 0) {
		U64(f, &c.WithinMillis)
		f.Require(c.WithinMillis != 0)
	}
	f.End()
}

// NodeListeners asks for [backup.NodeSetup.Listeners], which the reply to [NodeSetup] has no room for.
type NodeListeners struct {
	Reply []backup.Setting
}

// maxListenerSettings limits the reply to [NodeListeners].
const maxListenerSettings = 64

func (*NodeListeners) Op() Op { return 38 }

func (*NodeListeners) RequestFields(*Fields) {}

func (c *NodeListeners) ReplyFields(f *Fields) {
	List(f, &c.Reply, maxListenerSettings, func(s *backup.Setting) {
		f.Text(&s.Key)
		f.Text(&s.Value)
	})
}

// NodeSetup asks for the part of a node's configuration that backups include.
type NodeSetup struct {
	Reply backup.NodeSetup
}

func (*NodeSetup) Op() Op { return 10 }

func (*NodeSetup) RequestFields(f *Fields) {
	f.Unused(16)
	f.End()
}

func (c *NodeSetup) ReplyFields(f *Fields) {
	f.Version()
	f.Embed(c.Reply.Append, func(r *codec.Reader) { c.Reply = backup.ReadNodeSetup(r) })
	f.End()
}
