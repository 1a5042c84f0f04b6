package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
)

// KitRenewal gives a restored cluster a kit of its own. Former is the kit that File has now, if it has one. File is
// empty if the operator has named no kit.
type KitRenewal struct {
	KitWriter
	Keys    []*backup.Key // for the drill
	Scratch string        // the directory for the drill's files; by default the system's
}

// CheckCluster returns an error if the former kit belongs to another cluster than the one with this ID.
func (r *KitRenewal) CheckCluster(cluster string) error {
	if r.Former == nil || fmt.Sprintf("%x", r.Former.Cluster) == cluster {
		return nil
	}
	s := &Source{Kit: r.Former, KitFile: r.File}
	return s.newForeignKitError("the context belongs to", cluster, "use the kit of that cluster")
}

// IsCurrent reports whether the cluster knows a kit that still fits it, and a drill has passed since the restore. If
// the operator has named a file, it must have that kit, with all signed names and titles of the CA directory.
func (r *KitRenewal) IsCurrent(ctx context.Context) (bool, error) {
	now, err := r.askStatus(ctx)
	if err != nil {
		return false, err
	}
	rules, err := r.askMembership(ctx)
	if err != nil {
		return false, err
	}
	b := now.Backups
	if b.Signer == "" || b.Kit.Made.IsZero() || doctor.KitOutdated(b.Kit.Digest, now, rules) != "" {
		return false, nil
	}
	if b.Drill.Failed || b.Drill.Time.Before(b.Restored) {
		return false, nil
	}
	if r.File == "" {
		return true, nil
	}
	if r.Former == nil || !r.Former.Made.Equal(b.Kit.Made) {
		return false, nil
	}
	files, err := ca.ReadFiles(r.CA)
	for name := range files {
		if r.Former.CA[name] == nil {
			return false, nil
		}
	}
	return err == nil, err
}

// Replace builds a kit, drills the newest backup with it, and only then writes it to the file.
func (r *KitRenewal) Replace(ctx context.Context) error {
	r.Prove = func(kit *backup.Kit) error { return r.drillKit(ctx, kit) }
	_, err := r.Write(ctx)
	return err
}

// drillKit is the drill of a kit that is not in a file yet.
func (r *KitRenewal) drillKit(ctx context.Context, kit *backup.Kit) error {
	s := &Source{Env: r.Env, Kit: kit, KitFile: "the new kit", Asked: true}
	s.FollowKit()
	j := &Job{Source: s, Keys: r.Keys, Scratch: r.Scratch, isKitUnwritten: true}
	err := s.Read(ctx, func(ctx context.Context, _ *Source) error {
		return j.Drill(ctx, func(*Result) error { return nil })
	})
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	s.ReportFailedDrill(ctx, err, false)
	return fmt.Errorf("the drill of the new kit failed, so %s was not written: %w", r.File, ExplainFailure(err))
}

// ListRehearsalSigns returns the reasons why a restored cluster may be only a rehearsal, beside a cluster that still
// runs. Nothing in a restore says which of the two it is. There is no reason left once the cluster has its own kit.
func (r *KitRenewal) ListRehearsalSigns(ctx context.Context, now *admin.Status) (signs []string) {
	b := now.Backups
	switch {
	case r.Former == nil && b.Signer != "" && !b.Kit.Made.Before(b.Restored):
		return nil
	case r.Former == nil:
		return []string{"there is no kit of the former cluster to compare the nodes with"}
	case r.Former.Signer.String() == b.Signer:
		return nil
	}
	var moved []string
	for _, n := range now.Nodes {
		hasAddress := func(member string) bool { return strings.HasSuffix(member, "="+n.Address) }
		if !slices.ContainsFunc(r.Former.Members, hasAddress) {
			moved = append(moved, n.Node+"="+n.Address)
		}
	}
	if moved != nil {
		signs = append(signs, "the kit does not know the addresses of these nodes: "+strings.Join(moved, " "))
	}
	shown := destination.Shown(r.Former.Destination)
	switch newest, err := r.findOtherBackup(ctx, b.Signer); {
	case err != nil:
		signs = append(signs, fmt.Sprintf("the former backups at %s cannot be read: %s", shown,
			fail.Explain(err).Message))
	case newest.After(b.Restored.Add(time.Second)): // The time of a restore is rounded down to the second.
		signs = append(signs, fmt.Sprintf("another cluster has written a backup to %s since the restore, at %s", shown,
			api.Time(newest)))
	}
	return signs
}

// findOtherBackup returns the time of the newest backup at the former kit's destination that is not of this signer.
func (r *KitRenewal) findOtherBackup(ctx context.Context, signer string) (newest time.Time, err error) {
	s := &Source{Env: r.Env, Kit: r.Former, KitFile: r.File}
	s.FollowKit()
	err = s.Read(ctx, func(ctx context.Context, s *Source) error {
		if other, found := s.Series.NewerSigner(); found && other.Signer.String() != signer {
			newest = other.Time
			return nil
		}
		l, err := s.Series.Backup(ctx, 0, backup.Head{})
		if err == nil {
			newest = l.Time()
		}
		return err
	})
	return newest, err
}
