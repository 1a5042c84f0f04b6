package node

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/install"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/storage"
)

// This file tells the operator of a recovery what the backup destination has and the surviving node lacks.

// storePrefix begins the variables for a bucket.
const storePrefix = "AWS_"

// credentialSources are the variables that each select a source of credentials.
var credentialSources = []string{
	"AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_PROFILE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE",
	"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI",
}

// readNodeVariables returns the variables that "node install" has given the node with a configuration file. Without
// them, a preview reports that it lacks credentials.
func readNodeVariables(config string) map[string][]byte {
	variables, _ := install.ReadVariables(filepath.Join(filepath.Dir(config), bundle.EnvFile))
	return variables
}

// useVariables gives this process a node's credentials for its bucket, unless the operator has set others.
func useVariables(variables map[string][]byte) {
	if slices.ContainsFunc(credentialSources, func(name string) bool { return os.Getenv(name) != "" }) {
		return
	}
	for name, value := range variables {
		if strings.HasPrefix(name, storePrefix) {
			os.Setenv(name, string(value))
		}
	}
}

// previewLedger says what a recovery of the control group on this node would lack of the ledger.
func previewLedger(ctx context.Context, a *cli.App, o broker.Options) {
	missed, err := broker.InspectLedger(ctx, o)
	then := "The recovered node tries again with its own credentials, and sealmq doctor reports ledger_unapplied " +
		"until it succeeds"
	if !missed.Replays {
		then = "Below feature level 6, you must repeat the latest erasures, blocks and removals after the recovery"
	}
	switch err = cmp.Or(err, missed.Unread); {
	case err != nil:
		a.Out.Line(fmt.Sprintf("warning: cannot read the ledger at the backup destination: %v. %s", err, then))
	case !missed.Known:
		a.Out.Say("this node's stores name no backup destination, so no ledger was read. After the recovery, run " +
			"sealmq doctor, and check the latest erasures and blocks")
	case missed.Entries > 0 && !missed.Replays:
		a.Out.Line(fmt.Sprintf("warning: this node lacks up to %d entries of the ledger. %s", missed.Entries, then))
	case missed.Entries > 0:
		a.Out.Say("this node lacks up to %d entries of the ledger at the backup destination. Once it is recovered, "+
			"it applies them before it serves clients", missed.Entries)
	}
}

// ownGroups returns the groups that would continue with the data of this node.
func ownGroups(node string, ends []broker.GroupEnd, alone bool) (groups storage.GroupSet) {
	for _, e := range ends {
		if e.RecoverOn == node || alone && !e.Absent {
			groups |= 1 << e.Group
		}
	}
	return groups
}

// previewBackups warns if a backup has more than this node in some groups, and returns that backup or nil.
func previewBackups(ctx context.Context, a *cli.App, o broker.Options, groups storage.GroupSet) *api.NewerBackup {
	if groups == 0 {
		return nil
	}
	found, err := broker.InspectBackups(ctx, o, groups)
	err = cmp.Or(err, found.Unread)
	switch {
	case found.List == nil && err != nil:
		then := "sealmq doctor has checked the recovered cluster"
		if !found.Reports {
			then = "you have compared sealmq backup ls with the times below"
		}
		a.Out.Line(fmt.Sprintf("warning: cannot tell whether a backup is newer than this node: %v. Stop the prune "+
			"job until %s", err, then))
	case !found.Known:
		a.Out.Say("no backup was compared with this node. If the cluster has backups, see sealmq backup ls --from")
	}
	if found.List == nil {
		return nil
	}
	made := found.List.Time()
	newer := admin.NewerBackup{Number: found.List.Number, Time: made, SecretsExpire: made.Add(backup.SecretsLife)}
	for _, group := range found.Groups.List() {
		newer.Groups = append(newer.Groups, int(group))
	}
	evidence, next := doctor.DescribeNewerBackup(newer)
	a.Out.Line("warning: on this node, " + evidence)
	a.Out.Line(next)
	if !found.Reports {
		a.Out.Line("save this warning: below feature level 7, sealmq doctor does not repeat it")
	}
	return new(api.NewerBackupOf(newer))
}
