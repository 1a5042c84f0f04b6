package admin

import (
	"context"
	"encoding/hex"
	"math/bits"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/backup/exactness"
	"github.com/sealmq/sealmq/wire"
)

// Backups is the configuration and status of a cluster's backups. Only operators may change the configuration.
type Backups struct {
	Signer      string   // the public key that signs backups, in hexadecimal; empty if backups are not set up
	Destination string   // empty unless the caller is an operator
	Recipients  []string // fingerprints of the keys that backups are encrypted to
	Notes       []string // findings of [Client.InitBackups] about the destination

	Schedule BackupSchedule
	Next     time.Time // when the next run is due; zero if no run is scheduled
	Run      BackupRun
	Failure  string // why the last run failed; empty if it succeeded
	Retrying string // the destination's error that the running backup is retrying, if any

	Newest   Backup
	Verified Backup // the newest verified backup; only Number and Time are set
	// Inexact names the reason why Newest does not show all groups at one instant, such as "leaders". A restore may
	// then lack messages that were passed between mailboxes. It is empty if Newest is exact, or if there is no backup.
	Inexact string

	// NewestFiles is the number of files that Newest has written, and NewestReusedRuns the number of earlier runs whose
	// files it needs. Only [Client.BackupsWithFiles] sets them. NewestFiles is 0 if they are unknown.
	NewestFiles, NewestReusedRuns int64
	// FormerKept is the time from which a prune deletes the backups of the signer that [Client.NoteFormerSigner] has
	// recorded. Only [Client.BackupsWithFiles] sets it. It is zero if there is no record, or if that is unknown.
	FormerKept time.Time

	Damage BackupDamage
	// Nodes reports which nodes can use the destination.
	Nodes []BackupNode
	// OldestSecrets is the start time of the oldest run whose secrets may still be at the destination, as of the last
	// backup. It is zero if there is no such run.
	OldestSecrets time.Time
	Kit           BackupKit   // the newest recovery kit that was reported with [Client.NoteKit]
	Drill         BackupDrill // the newest drill that was reported
	// Newer lists the backups with entries that "sealmq recover" has lost. Each remains until it is pruned, or
	// [Client.DismissNewerBackups] is called.
	Newer []NewerBackup
	// Uncompared is why a recovered cluster cannot tell whether Newer is complete. It is usually empty.
	Uncompared string

	// LedgerEntries counts the erasures, blocks and removed grants that a restore must not undo. LedgerShipped counts
	// how many of them have been written to the destination.
	LedgerEntries, LedgerShipped uint64
	// LedgerUnapplied is why a cluster has not applied the destination's ledger since "sealmq recover". Erasures and
	// blocks may be undone until it is empty.
	LedgerUnapplied string

	Restored time.Time // when the cluster was restored; zero if it never was
	// Closed is true if the cluster was restored and no operator has called [Client.OpenRestored] yet. While it is
	// closed, Copies is the number of nodes that have all restored data, out of Members nodes.
	Closed          bool
	Copies, Members int
	// ToDo lists what the restore could not carry over: "backups", and settings such as "operator.listen". An entry
	// remains until [Client.NoteDone] removes it, even if the item has been set up again.
	ToDo []string

	asked, ended int64
}

// BackupSchedule configures automatic backups.
type BackupSchedule struct {
	Every time.Duration // interval between backups; 0 means on demand only
	Rate  int64         // limit in bytes per second; 0 means no limit
}

// BackupRun is the progress of a running backup. Node is empty if no backup is running.
type BackupRun struct {
	Node        string
	Started     time.Time
	Done, Total int64 // bytes; Total is 0 until it is known
}

// Backup describes a completed backup. Time is zero if there is no such backup.
type Backup struct {
	Number         uint64
	Time           time.Time // the backup contains everything that was stored before this time
	Messages       int64
	Lost           int64 // messages that no node could read
	Bytes, Shipped int64 // total size of its objects, and size of the newly uploaded ones
}

// BackupDamage describes damaged or missing files at the destination. The cluster reports the damage until a backup
// that depends on none of these files has been verified.
type BackupDamage struct {
	Found   time.Time // zero if no damage is known
	Backup  uint64    // the newest backup that depends on a damaged file; 0 if none is known
	Whole   uint64    // a newer backup that is intact; 0 if there is none
	Objects int       // number of damaged files that have not been replaced yet
	Names   []string  // up to 32 of their names, without the cluster and signer directories
}

// BackupNode reports whether a node can read from and write to the destination.
type BackupNode struct {
	Node   string
	Tested bool
	Reason string // why the test failed or was not run; empty if it succeeded
}

// BackupKit identifies a recovery kit. Made is its creation time, or zero if there is no kit.
type BackupKit struct {
	Made   time.Time
	Digest [32]byte // digest of the data whose change makes the kit outdated; opaque to the cluster
}

// BackupDrill is the result of a restore drill. Time is zero if there is none.
type BackupDrill struct {
	Time   time.Time
	Backup uint64
	Failed bool
}

// NewerBackup is a backup that is newer than some recovered groups.
type NewerBackup struct {
	Number        uint64
	Time          time.Time // its recovery point
	SecretsExpire time.Time
	Groups        []int
}

func newerBackupOf(n wire.NewerBackup) NewerBackup {
	newer := NewerBackup{n.Number, transport.TimeOf(n.TimeMillis), transport.TimeOf(n.SecretsEndMillis), nil}
	for rest := n.Groups; rest != 0; rest &= rest - 1 {
		newer.Groups = append(newer.Groups, bits.TrailingZeros64(rest))
	}
	return newer
}

func backupsOf(r *wire.BackupStatusReply) *Backups {
	b := &Backups{
		Destination: r.Destination, Recipients: r.Fingerprints, Notes: r.Notes, Failure: r.Failure,
		Schedule: BackupSchedule{time.Duration(r.EveryMillis) * time.Millisecond, r.RateBytes},
		Next:     transport.TimeOf(r.NextMillis),
		Newest: Backup{r.Number, transport.TimeOf(r.TimeMillis), r.Messages, r.Lost, r.SizeBytes,
			r.ShippedBytes},
		Verified:      Backup{Number: r.Verified, Time: transport.TimeOf(r.VerifiedMillis)},
		LedgerEntries: r.LedgerEntries, LedgerShipped: r.LedgerShipped,
		Restored: transport.TimeOf(r.RestoredMillis), Closed: r.Closed, Copies: int(r.Copies), Members: int(r.Members),
		Retrying: r.Retrying(), LedgerUnapplied: r.LedgerUnapplied(), asked: r.AskedMillis, ended: r.EndedMillis,
	}
	if r.Signer != [32]byte{} {
		b.Signer = hex.EncodeToString(r.Signer[:])
	}
	if r.Node != "" {
		b.Run = BackupRun{r.Node, transport.TimeOf(r.StartedMillis), r.DoneBytes, r.TotalBytes}
	}
	if d, ok := r.Damage(); ok {
		b.Damage = BackupDamage{transport.TimeOf(d.FoundMillis), d.Backup, d.Whole, int(d.Objects), d.Names}
	}
	if millis, ok := r.OldestSecrets(); ok {
		b.OldestSecrets = transport.TimeOf(millis)
	}
	if reason, ok := r.Inexact(); ok {
		b.Inexact = reason
	} else if !b.Newest.Time.IsZero() {
		b.Inexact = exactness.Level.Reason()
	}
	if written, reusedRuns, ok := r.Files(); ok {
		b.NewestFiles, b.NewestReusedRuns = written, reusedRuns
	}
	b.FormerKept = transport.TimeOf(r.FormerKept())
	if kit, ok := r.Kit(); ok {
		b.Kit = BackupKit{transport.TimeOf(kit.MadeMillis), kit.Digest}
	}
	if d, ok := r.Drill(); ok {
		b.Drill = BackupDrill{transport.TimeOf(d.AtMillis), d.Backup, d.Failed}
	}
	if all, failure, ok := r.Newer(); ok {
		b.Uncompared = failure
		for _, newer := range all {
			b.Newer = append(b.Newer, newerBackupOf(newer))
		}
	}
	if texts, ok := r.ToDo(); ok {
		b.ToDo = texts
	}
	if nodes, ok := r.Nodes(); ok {
		for _, n := range nodes {
			b.Nodes = append(b.Nodes, BackupNode(n))
		}
	}
	return b
}

// sendBackupRequest sends a request about backups to the control group, and returns the status in the reply.
func (c *Client) sendBackupRequest(ctx context.Context, m wire.Message) (*Backups, error) {
	// A node would close the connection over a text that is too long.
	if err := wire.New(m.Type()).Decode(m.Append(nil)); err != nil {
		return nil, errs.New(errs.CodeBadRequest, nil, "%v", err)
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var reply wire.BackupStatusReply
	if err := c.t.ToGroup(ctx, transport.ControlGroup, m, &reply); err != nil {
		return nil, err
	}
	return backupsOf(&reply), nil
}

// Backups returns the configuration and status of backups. It answers operators even without a quorum, so the status
// may be out of date.
func (c *Client) Backups(ctx context.Context) (*Backups, error) {
	b, err := c.sendBackupRequest(ctx, &wire.BackupStatus{})
	return b, c.t.LacksOn(">", wire.ActionStat, err)
}

// CurrentBackups is like [Client.Backups], but the status includes everything that the cluster committed before the
// call. It needs a quorum. Use it to decide what to delete.
func (c *Client) CurrentBackups(ctx context.Context) (*Backups, error) {
	var m wire.BackupStatus
	m.SetCurrent()
	b, err := c.sendBackupRequest(ctx, &m)
	return b, c.t.LacksOn(">", wire.ActionStat, err)
}

// BackupsWithFiles is like [Client.Backups], but the node also reads the destination, to set [Backups.NewestFiles]
// and [Backups.FormerKept]. Those remain zero if the caller is not an operator, or if the destination does not answer
// within a few seconds.
func (c *Client) BackupsWithFiles(ctx context.Context) (*Backups, error) {
	var m wire.BackupStatus
	m.SetCountFiles()
	b, err := c.sendBackupRequest(ctx, &m)
	return b, c.t.LacksOn(">", wire.ActionStat, err)
}

// InitBackups tests a destination from every running node, and configures the cluster to store backups there. It
// changes nothing if one of those nodes cannot use the destination.
//
// Backups are encrypted to the recipients, which are two or more age public keys. Call it again to change the
// destination or the recipients. If recipients is empty, the current [Backups.Recipients] are kept. A restored cluster
// inherits them from the original cluster.
func (c *Client) InitBackups(ctx context.Context, destination string, recipients []string) (*Backups, error) {
	return c.sendBackupRequest(ctx, &wire.BackupInit{Destination: destination, Recipients: recipients})
}

// ScheduleBackups replaces the schedule. The new rate limit also applies to a backup that is already running.
func (c *Client) ScheduleBackups(ctx context.Context, s BackupSchedule) (*Backups, error) {
	every := s.Every.Milliseconds()
	if every == 0 && s.Every != 0 {
		every = 1 // is refused, where 0 would end the schedule
	}
	return c.sendBackupRequest(ctx, &wire.BackupSchedule{EveryMillis: every, RateBytes: s.Rate})
}

// BackupOptions configures [Client.CreateBackup].
type BackupOptions struct {
	Full     bool            // create a full backup instead of an incremental one
	Rate     int64           // limit in bytes per second; 0 means the schedule's limit
	Progress func(BackupRun) // if set, called several times per second
}

// backupLook is how often CreateBackup asks how far the run is.
const backupLook = 100 * time.Millisecond

// CreatePartialBackup is like [Client.CreateBackup] for a cluster that has lost all copies of some mail groups. The
// backup takes those groups from an earlier one, and all others from the cluster. It fails with
// client.CodePreconditionFailed if one of the groups has a leader.
func (c *Client) CreatePartialBackup(ctx context.Context, lostGroups []int, o BackupOptions) (*Backups, error) {
	if o.Full {
		return nil, errs.New(errs.CodeBadRequest, nil, "a backup with lost groups cannot be a full one")
	}
	var bits uint64
	for _, group := range lostGroups {
		if group < 1 || group >= 64 {
			return nil, errs.New(errs.CodeBadRequest, nil, "there is no mail group %d", group)
		}
		bits |= 1 << group
	}
	m := &wire.BackupCreate{RateBytes: o.Rate}
	m.SetLostGroups(bits)
	return c.awaitBackup(ctx, m, o)
}

// CreateBackup starts a backup of everything that was stored before the call, and waits for it to finish. There is no
// default timeout. If ctx is done first, the backup continues in the cluster. If no node can create the backup, the
// call fails with client.CodeUnavailable.
func (c *Client) CreateBackup(ctx context.Context, o BackupOptions) (*Backups, error) {
	return c.awaitBackup(ctx, &wire.BackupCreate{Full: o.Full, RateBytes: o.Rate}, o)
}

// StartBackup is like [Client.CreateBackup], but does not wait.
func (c *Client) StartBackup(ctx context.Context, o BackupOptions) (*Backups, error) {
	return c.sendBackupRequest(ctx, &wire.BackupCreate{Full: o.Full, RateBytes: o.Rate})
}

// AwaitBackup waits for the backup that was last requested, like [Client.CreateBackup]. progress may be nil.
func (c *Client) AwaitBackup(ctx context.Context, progress func(BackupRun)) (*Backups, error) {
	var m wire.BackupStatus
	m.SetCurrent()
	return c.awaitBackup(ctx, &m, BackupOptions{Progress: progress})
}

// awaitBackup sends a request, and waits until the backup that was last requested has finished or failed.
func (c *Client) awaitBackup(ctx context.Context, m wire.Message, o BackupOptions) (*Backups, error) {
	b, err := c.sendBackupRequest(ctx, m)
	if err != nil {
		return nil, err
	}
	asked := b.asked
	for b.ended < asked {
		if o.Progress != nil && b.Run.Node != "" {
			o.Progress(b.Run)
		}
		select {
		case <-ctx.Done(): // the next request says so
		case <-time.After(backupLook):
		}
		if b, err = c.Backups(ctx); err != nil {
			return nil, err
		}
	}
	if b.Newest.Time.Before(time.UnixMilli(asked)) {
		return nil, errs.New(errs.CodeUnavailable, nil, "the backup failed: %s", b.Failure)
	}
	return b, nil
}

// CancelBackup stops the running backup, if there is one. The next backup reuses the data that was already uploaded.
func (c *Client) CancelBackup(ctx context.Context) (*Backups, error) {
	return c.sendBackupRequest(ctx, &wire.BackupCancel{})
}

// NoteVerified records in the cluster that a backup has been verified. b.Number and b.Time identify the backup.
func (c *Client) NoteVerified(ctx context.Context, b Backup) (*Backups, error) {
	return c.sendBackupRequest(ctx, &wire.BackupVerified{Number: b.Number, TimeMillis: b.Time.UnixMilli()})
}

// NoteDamage reports damaged or missing files at the destination. The cluster clears [Backups.Verified] and creates a
// backup that depends on none of these files. Only the first 32 of d.Names are used. If d.Objects is greater than the
// number of names used, the new backup is a full backup.
func (c *Client) NoteDamage(ctx context.Context, d BackupDamage) (*Backups, error) {
	var m wire.BackupCreate
	m.SetDamage(wire.BackupDamage{
		Backup: d.Backup, Whole: d.Whole, Objects: uint64(max(d.Objects, len(d.Names))),
		Names: d.Names[:min(len(d.Names), wire.DamageNames)],
	})
	if _, ok := m.Damage(); !ok {
		return nil, errs.New(errs.CodeBadRequest, nil, "the name of a damaged file is too long or is not valid text")
	}
	return c.sendBackupRequest(ctx, &m)
}

// NoteKit records in the cluster that a recovery kit has been created.
func (c *Client) NoteKit(ctx context.Context, kit BackupKit) (*Backups, error) {
	var m wire.BackupVerified
	m.SetKit(wire.BackupKit{MadeMillis: kit.Made.UnixMilli(), Digest: kit.Digest})
	return c.sendBackupRequest(ctx, &m)
}

// NoteDone removes entries from [Backups.ToDo].
func (c *Client) NoteDone(ctx context.Context, texts ...string) (*Backups, error) {
	var m wire.BackupVerified
	m.SetDone(texts)
	return c.sendBackupRequest(ctx, &m)
}

// NoteFormerSigner records that this cluster has permanently replaced the one whose backups have another signer. Six
// days later, a prune deletes those backups. If they are not at the destination, [Backups.ToDo] gets "former_backups".
func (c *Client) NoteFormerSigner(ctx context.Context, signer [32]byte) (*Backups, error) {
	var m wire.BackupVerified
	m.SetFormer(signer)
	return c.sendBackupRequest(ctx, &m)
}

// DismissNewerBackups clears [Backups.Newer] and [Backups.Uncompared]. The backups themselves stay.
func (c *Client) DismissNewerBackups(ctx context.Context) (*Backups, error) {
	var m wire.BackupVerified
	m.DismissNewer()
	return c.sendBackupRequest(ctx, &m)
}

// OpenRestored opens a restored cluster to clients. It fails with client.CodePreconditionFailed until a majority of the
// nodes has all restored data.
func (c *Client) OpenRestored(ctx context.Context) (*Backups, error) {
	return c.sendBackupRequest(ctx, &wire.BackupOpen{})
}
