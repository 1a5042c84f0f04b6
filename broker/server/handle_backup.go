package server

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Backups is a node's interface to the cluster's backups. See [node.Backups].
type Backups interface {
	Closed() bool
	Origin() storage.BackupOrigin
	Status() node.BackupStatus
	Copies(ctx context.Context) int
	Footprint(ctx context.Context) (backup.Footprint, error)
	Predecessor(ctx context.Context) (*backup.Predecessor, error)
	Init(ctx context.Context, destination string, recipients []string) (notes []string, err error)
	Schedule(ctx context.Context, everyMillis, rateBytes int64) error
	Ask(ctx context.Context, full bool, rateBytes int64) error
	AskPartial(ctx context.Context, lost storage.GroupSet, rateBytes int64) error
	Cancel(ctx context.Context) error
	Verified(ctx context.Context, number uint64, timeMillis int64) error
	Damaged(ctx context.Context, found storage.BackupDamage) error
	NoteKit(ctx context.Context, madeMillis int64, digest [32]byte) error
	NoteDrill(ctx context.Context, number uint64, failed bool) error
	DismissNewer(ctx context.Context) error
	NoteDone(ctx context.Context, texts []string) error
	NoteFormer(ctx context.Context, former [32]byte) error
	Open(ctx context.Context, principal string) error
}

const (
	// backupTimeout limits a request, so that the client learns why a destination fails before its own timeout.
	backupTimeout = 20 * time.Second

	maxBackupNotes = 32 // in a reply
)

// handleBackupStatus returns the status of the cluster's backups. If the client asks for it, the node first catches up
// with the control group.
func handleBackupStatus(r *request, m *wire.BackupStatus) (wire.Message, error) {
	if err := r.mayOnPattern(wire.ActionStat, ">"); err != nil {
		return nil, err
	}
	current, countFiles := m.Current(), m.CountFiles() && r.hasRole() // The count costs requests to the destination.
	return r.respondInBackground(func() (wire.Message, error) {
		ctx, cancel := context.WithTimeout(context.Background(), backupTimeout)
		defer cancel()
		if current && r.server.control.CatchUp(ctx) != nil {
			return nil, refusal(wire.CodeUnavailable,
				"this node cannot confirm the backup status because it has lost contact with the control group")
		}
		reply := backupStatus(ctx, r, nil)
		if countFiles {
			if f, err := r.server.o.Backups.Footprint(ctx); err == nil { // The status reports a destination that fails.
				reply.SetFiles(f.Files, f.Reused)
			}
			if p, _ := r.server.o.Backups.Predecessor(ctx); p != nil {
				reply.SetFormerKept(p.KeptUntil.UnixMilli())
			}
		}
		return reply, nil
	})
}

// handleBackupInit sets the destination and the recipients of backups. Without recipients, it keeps the current ones.
func handleBackupInit(r *request, m *wire.BackupInit) (wire.Message, error) {
	return runBackupChange(r, func(ctx context.Context, b Backups) (notes []string, err error) {
		if len(m.Recipients) == 0 {
			m.Recipients = b.Status().Recipients
		}
		act := r.newAuditEvent(audit.BackupInit, destination.Shown(m.Destination), "recipients=%s",
			strings.Join(fingerprints(m.Recipients), ","))
		err = r.runAudited(act, func() error {
			notes, err = b.Init(ctx, m.Destination, m.Recipients)
			return err
		})
		return notes, err
	})
}

// handleBackupSchedule sets the interval and the transfer rate of automatic backups.
func handleBackupSchedule(r *request, m *wire.BackupSchedule) (wire.Message, error) {
	return runBackupChange(r, func(ctx context.Context, b Backups) ([]string, error) {
		act := r.newAuditEvent(audit.BackupSchedule, "", "every=%v rate=%d", millis(uint64(m.EveryMillis)), m.RateBytes)
		return nil, r.runAudited(act, func() error {
			if err := checkSchedule(m.EveryMillis, m.RateBytes); err != nil {
				return err
			}
			return b.Schedule(ctx, m.EveryMillis, m.RateBytes)
		})
	})
}

// handleBackupCreate asks for a backup, or records the damage that a verification has found.
func handleBackupCreate(r *request, m *wire.BackupCreate) (wire.Message, error) {
	if found, ok := m.Damage(); ok {
		return recordDamage(r, storage.BackupDamage(found))
	}
	return runBackupChange(r, func(ctx context.Context, b Backups) ([]string, error) {
		if err := checkSchedule(0, m.RateBytes); err != nil {
			return nil, err
		}
		act := r.newRoutineEvent(audit.BackupCreate, "full=%t", m.Full)
		if bits, ok := m.LostGroups(); ok {
			lost := storage.GroupSet(bits)
			act.Act.Detail = "lost=" + lost.String()
			return nil, r.runAudited(act, func() error { return b.AskPartial(ctx, lost, m.RateBytes) })
		}
		return nil, r.runAudited(act, func() error { return b.Ask(ctx, m.Full, m.RateBytes) })
	})
}

// recordDamage records a failed verification, which restarts a running backup. A verifier cannot restart the repair
// that follows, or its reports could keep every backup from finishing.
func recordDamage(r *request, found storage.BackupDamage) (wire.Message, error) {
	return recordVerification(r, func(ctx context.Context, b Backups) ([]string, error) {
		if s := b.Status(); r.isVerifier() {
			if s.Damage.FoundMillis != 0 && s.Damage.Whole == 0 && s.Run.Node != "" {
				return nil, refusal(wire.CodePreconditionFailed,
					"a backup is repairing the damage that was reported before: verify again when it has finished")
			}
			found.Backup = min(found.Backup, s.Newest.Number)
		}
		act := r.newRoutineEvent(audit.BackupDamage, "backup=%d files=%d", found.Backup, found.Objects)
		return nil, r.runAudited(act, func() error { return b.Damaged(ctx, found) })
	})
}

func handleBackupCancel(r *request, _ *wire.BackupCancel) (wire.Message, error) {
	return runBackupChange(r, func(ctx context.Context, b Backups) ([]string, error) {
		return nil, r.runAudited(r.newAuditEvent(audit.BackupCancel, "", ""), func() error { return b.Cancel(ctx) })
	})
}

// handleBackupVerified records that a backup was verified, or that an operator has created a recovery kit or completed
// tasks that a restore or a recovery left open.
func handleBackupVerified(r *request, m *wire.BackupVerified) (wire.Message, error) {
	if m.Number != 0 || len(m.Options) == 0 {
		return recordVerification(r, func(ctx context.Context, b Backups) ([]string, error) {
			act := r.newRoutineEvent(audit.BackupVerify, "backup=%d", m.Number)
			return nil, r.runAudited(act, func() error { return b.Verified(ctx, m.Number, m.TimeMillis) })
		})
	}
	return runBackupChange(r, func(ctx context.Context, b Backups) ([]string, error) {
		if kit, ok := m.Kit(); ok && kit.MadeMillis > 0 {
			act := r.newRoutineEvent(audit.BackupKit, "made=%s", formatUnixMillis(kit.MadeMillis))
			return nil, r.runAudited(act, func() error { return b.NoteKit(ctx, kit.MadeMillis, kit.Digest) })
		}
		if texts, ok := m.Done(); ok {
			act := r.newRoutineEvent(audit.BackupTask, "done=%d", len(texts))
			return nil, r.runAudited(act, func() error { return b.NoteDone(ctx, texts) })
		}
		if former, ok := m.Former(); ok {
			act := r.newAuditEvent(audit.BackupTask, "", "former_signer=%x", former)
			return nil, r.runAudited(act, func() error { return b.NoteFormer(ctx, former) })
		}
		if m.DismissesNewer() {
			act := r.newAuditEvent(audit.BackupTask, "", "dismissed_backups=%d", len(b.Status().Newer))
			return nil, r.runAudited(act, func() error { return b.DismissNewer(ctx) })
		}
		return nil, refusal(wire.CodeBadRequest, "the request specifies no backup, recovery kit or completed task")
	})
}

// handleBackupOpen opens a restored cluster to clients.
func handleBackupOpen(r *request, _ *wire.BackupOpen) (wire.Message, error) {
	return runBackupChange(r, func(ctx context.Context, b Backups) (_ []string, err error) {
		if err = b.Open(ctx, r.principal); err == nil {
			propagationFor(r).wait(addWait, false)
		}
		return nil, err
	})
}

// backupAction is the work of a backup request. Its notes are added to the reply.
type backupAction func(context.Context, Backups) (notes []string, err error)

// runBackupChange runs do and responds with the backup status, if the caller is an operator and this node leads the
// control group. No grant allows it, because a client that sets the destination and the recipients can make the nodes
// write anywhere and obtains all of their data.
func runBackupChange(r *request, do backupAction) (wire.Message, error) {
	if err := r.server.control.MustLead(); err != nil {
		return nil, err
	}
	if !r.isOperator() {
		return nil, notOperator("only operators can manage backups")
	}
	if err := r.mayAdminister(); err != nil {
		return nil, err
	}
	return withBackupStatus(r, do)
}

// recordVerification is runBackupChange for the result of a verification, which a verifier may record too.
func recordVerification(r *request, do backupAction) (wire.Message, error) {
	if !r.isVerifier() {
		return runBackupChange(r, do)
	}
	control := r.server.control
	if err := cmp.Or(control.MustLead(), r.mayInspect(">")); err != nil {
		return nil, err
	}
	return withBackupStatus(r, do)
}

// withBackupStatus runs do and responds with the resulting backup status. It works in the background, because both may
// wait for the destination, the log or other nodes.
func withBackupStatus(r *request, do backupAction) (wire.Message, error) {
	return r.respondInBackground(func() (wire.Message, error) {
		ctx, cancel := context.WithTimeout(context.Background(), backupTimeout)
		defer cancel()
		notes, err := do(ctx, r.server.o.Backups)
		if err != nil {
			return nil, err
		}
		return backupStatus(ctx, r, notes), nil
	})
}

// fingerprints returns the fingerprint of each backup recipient.
func fingerprints(recipients []string) (all []string) {
	for _, recipient := range recipients {
		all = append(all, backup.FingerprintOf(recipient).String())
	}
	return all
}

// checkSchedule refuses an interval or a rate that backups cannot have.
func checkSchedule(everyMillis, rateBytes int64) error {
	if err := backup.CheckSchedule(everyMillis, rateBytes); err != nil {
		return refusal(wire.CodeBadRequest, "%v", err)
	}
	return nil
}

// backupStatus builds the reply with the backup status and the notes, as far as the caller may see them.
func backupStatus(ctx context.Context, r *request, notes []string) *wire.BackupStatusReply {
	s := r.server.o.Backups.Status()
	reply := &wire.BackupStatusReply{
		Signer: s.Signer, Fingerprints: fingerprints(s.Recipients),
		EveryMillis: s.EveryMillis, RateBytes: s.RateBytes, NextMillis: s.NextMillis,
		AskedMillis: s.AskedMillis, StartedMillis: s.StartedMillis, EndedMillis: s.EndedMillis,
		Node: s.Run.Node, DoneBytes: s.DoneBytes, TotalBytes: s.TotalBytes,
		Number: s.Newest.Number, TimeMillis: s.Newest.TimeMillis, Messages: s.Newest.Messages, Lost: s.Newest.Lost,
		SizeBytes: s.Newest.Bytes, ShippedBytes: s.Newest.ShippedBytes,
		Verified: s.Verified, VerifiedMillis: s.VerifiedMillis,
		LedgerEntries: s.Ledger.Entries, LedgerShipped: s.LedgerShipped,
		Closed: s.Closed, Members: uint64(len(r.server.node.Members())),
	}
	reply.Failure = redactFailure(r, s.Failure)
	if r.hasRole() {
		reply.Destination = plainText(s.Destination)
	}
	for _, note := range notes[:min(len(notes), maxBackupNotes)] {
		reply.Notes = append(reply.Notes, plainText(note))
	}
	if at := wire.RestoredAt(r.server.node.Incarnation()); !at.IsZero() {
		reply.RestoredMillis = at.UnixMilli()
	}
	addBackupOptions(r, reply, &s)
	if s.Closed {
		reply.Copies = uint64(r.server.o.Backups.Copies(ctx))
	}
	return reply
}

// addBackupOptions adds the optional parts of the backup status to a reply, such as the nodes, damage and open tasks.
func addBackupOptions(r *request, reply *wire.BackupStatusReply, s *node.BackupStatus) {
	var nodes []wire.BackupNode
	for _, n := range s.Nodes {
		n.Reason = plainText(n.Reason)
		if n.Tested && n.Reason != "" && !r.hasRole() {
			n.Reason = operatorsSee
		}
		nodes = append(nodes, wire.BackupNode(n))
	}
	if len(nodes) > 0 {
		reply.SetNodes(nodes)
	}
	if s.Damage.FoundMillis != 0 {
		reply.SetDamage(wire.BackupDamage(s.Damage))
	}
	if s.OldestSecretsMillis != 0 {
		reply.SetOldestSecrets(s.OldestSecretsMillis)
	}
	if s.HasExactness() {
		reply.SetInexact(s.Newest.Exactness.Reason())
	}
	if s.Retrying != "" {
		reply.SetRetrying(redactFailure(r, s.Retrying))
	}
	if s.Replay.Due {
		reply.SetLedgerUnapplied(cmp.Or(redactFailure(r, s.Replay.Failure), "the first attempt is under way"))
	}
	if s.Drill.AtMillis != 0 {
		reply.SetDrill(wire.BackupDrill(s.Drill))
	}
	if len(s.Newer) > 0 || s.Comparison.Failure != "" {
		reply.SetNewer(describeNewerBackups(s.Newer), redactFailure(r, s.Comparison.Failure))
	}
	if s.KitMillis != 0 {
		reply.SetKit(wire.BackupKit{MadeMillis: s.KitMillis, Digest: s.KitDigest})
	}
	if len(s.ToDo) > 0 {
		reply.SetToDo(s.ToDo)
	}
}

// describeNewerBackups adds their times to the backups that have more than a recovered cluster.
func describeNewerBackups(all []storage.NewerBackup) (described []wire.NewerBackup) {
	for _, n := range all {
		made := backup.ID(n.Run).Time()
		described = append(described, wire.NewerBackup{
			Number: n.Number, TimeMillis: made.UnixMilli(), SecretsEndMillis: made.Add(backup.SecretsLife).UnixMilli(),
			Groups: uint64(n.Groups),
		})
	}
	return described
}

// redactFailure returns an error of the destination as the caller may see it.
func redactFailure(r *request, failure string) string {
	if failure != "" && !r.hasRole() {
		return operatorsSee
	}
	return plainText(failure)
}

// operatorsSee replaces a text that may contain paths, addresses or principals.
const operatorsSee = "only operators can see the reason"
