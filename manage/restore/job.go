package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	noderestore "github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
)

// Job is one drill, preview or restore. Its Source must be open: see [Source.Read].
type Job struct {
	*Source
	Keys           []*backup.Key
	CA             string   // a directory with the cluster's CAs; if it is empty, they come from the kit
	NewCA          bool     // create new CAs, because the old ones are lost
	Groups         int      // the number of mail groups; 0 keeps that of the backup
	IgnoredSigners []string // the other incarnations whose ledgers do not apply
	DespiteLedger  bool     // continue even if ledger entries are missing or damaged
	Omit           Omission
	Scratch        string // the directory for temporary files; by default the system's

	held           heldKeys // zero without Kit and CA
	isKitUnwritten bool     // no file has the kit yet, so the cluster must not rely on it
}

// Result is what a [Job] has restored, or would restore.
type Result struct {
	From        noderestore.Restoration
	Restored    *noderestore.Restored
	Destination string   // as "sealmq backup init" would take it again
	FormerNodes []string // the nodes at the time of the backup, as far as that records them
	MissingKeys []api.MissingKey

	// Only [Job.Restore] sets these.
	Cluster     *local.Cluster
	Dropped     []*org.Statement // the statements that it has taken out of the organisation's register
	Unconfirmed int              // the number of statements that wait for an operator
}

// openBackup opens the chosen backup with its ledger, and chooses the entries to omit.
func (j *Job) openBackup(ctx context.Context) (from noderestore.Restoration, err error) {
	from.Groups = j.Groups
	l, err := j.Series.Backup(ctx, j.Number, j.Expect)
	if err != nil {
		return from, err
	}
	if from.Backup, err = j.Series.Open(ctx, l, j.Keys); err != nil {
		return from, err
	}
	if err := from.Backup.ReadListeners(ctx); err != nil {
		return from, err
	}
	if err := rebuild.CheckRestoredGroups(from); err != nil {
		return from, provision.FlagError(err, "")
	}
	ignored := make([]backup.Signer, len(j.IgnoredSigners))
	for i, text := range j.IgnoredSigners {
		if ignored[i], err = backup.ParseSigner(text); err != nil {
			return from, fail.Usage("--ignore-signer: %v", err)
		}
	}
	for _, other := range j.Series.Others(ignored) {
		j.Say("the ledger of another incarnation of the cluster is also applied. Only if that incarnation was a "+
			"rehearsal that never served clients, add --ignore-signer %s", other)
	}
	from.Ledger, err = from.Backup.Ledger(ctx, j.Expect)
	if errors.Is(err, backup.ErrLedger) && j.DespiteLedger {
		j.Warn("warning: " + err.Error())
		err = nil
	}
	if err != nil || !j.Omit.IsUsed() {
		return from, err
	}
	all, err := noderestore.ListLedger(ctx, from.Backup, from.Ledger)
	if err != nil {
		return from, err
	}
	from.Backup.Progress.Done.Store(0) // The restore reads the same rows again.
	from.Omit, err = j.Omit.ChooseEntries(j.Env, all)
	return from, err
}

// summarise returns the result of a restore, and warns of the mailboxes and the keys that do not come back.
func (j *Job) summarise(from noderestore.Restoration, got *noderestore.Restored) *Result {
	r := &Result{From: from, Restored: got, FormerNodes: listFormerNodes(&from.Backup.Summary)}
	r.Destination = destination.Shown(j.From)
	if j.Kit != nil && j.From == withOwnCredentials(j.Kit.Destination) {
		r.Destination = destination.Shown(j.Kit.Destination)
	}
	for _, item := range from.Omit {
		if slices.Contains(got.Deleted, item.Mailbox) {
			j.Warn(fmt.Sprintf("warning: %s does not come back, because backup %d lacks its secret", item.Mailbox,
				from.Backup.Secrets.Number))
		}
	}
	if j.held.files != nil {
		r.MissingKeys = j.held.reportMissing(j.Env, neededKeysOf(got, from.Backup.Summary.Setup))
	}
	return r
}
