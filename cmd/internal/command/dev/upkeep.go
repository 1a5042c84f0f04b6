package dev

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/organisation"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
)

// upkeepTimeout limits each request of the upkeep. A busy machine can be slow.
const upkeepTimeout = time.Minute

// keepUp starts an existing cluster, and does what an operator does for a production cluster: it renews what is due or
// has expired, and migrates a directory from before signed names.
func (d *dev) keepUp(ctx context.Context, cluster *local.Cluster) error {
	if _, err := files.Stat(tree.ContextFile(d.dir)); err != nil { // The first start was interrupted.
		return nil
	}
	if err := cluster.Start(ctx); err != nil {
		return err
	}
	c, err := client.Connect(ctx, client.FromContext(tree.ContextFile(d.dir)).As(provision.Admin.Name))
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := provision.ConfirmJump(ctx, c); err != nil {
		return err
	}
	err = d.migrate(ctx, c)
	if err != nil && ctx.Err() == nil { // The user needs the running cluster to put this right.
		d.Out.Say("warning: %s\nTo see what is left to do: sealmq org init", fail.Explain(err).Message)
		return nil
	}
	return err
}

// renewOwnCertificates renews the due certificates without which the cluster cannot start or be asked. Those of
// services wait for the cluster, which knows who is blocked.
func (d *dev) renewOwnCertificates(ctx context.Context) error {
	var due []string
	for _, c := range ca.OpenRegister(tree.CADir(d.dir)).All() {
		isOwn := c.Name.Role == pki.Node || c.Name.Role == provision.Admin.Role && c.Name.ID == provision.Admin.Name
		if isOwn && !c.Retired && !c.Blocked && len(c.Files) > 0 && c.Due(time.Now()) {
			due = append(due, c.Files[0])
		}
	}
	if len(due) == 0 {
		return nil
	}
	offline := d.newRenewal()
	offline.Offline = true
	_, err := provision.Renew(ctx, offline, due)
	return err
}

func (d *dev) newRenewal() *renewal.Renewal {
	return &renewal.Renewal{CA: tree.CADir(d.dir), Timeout: upkeepTimeout, Say: d.Out.Detail}
}

// migrate runs "sealmq org init" on the cluster. The nodes run in this process, so their word counts: in a directory
// from before signed names, it also signs the titles that they report as missing.
func (d *dev) migrate(ctx context.Context, c *client.Client) error {
	operator := &organisation.Operator{
		Dir: tree.CADir(d.dir), Renewal: d.newRenewal(), Say: d.Out.Detail, Warn: d.Out.Line,
		WithClient: func(ctx context.Context, do func(context.Context, *client.Client) error) error {
			return do(ctx, c)
		},
	}
	found, err := operator.Create(ctx, true)
	if err != nil {
		return err
	}
	isOld := found.Enforced.IsZero()
	status, err := operator.Migrate(ctx, found)
	if !isOld || status == nil || !found.CanSign() {
		return err
	}
	var titles [][]byte
	for _, t := range slices.Concat(status.Untitled, status.UnusedGrants) {
		if titles, err = appendTitle(titles, found, t); err != nil {
			return err
		}
	}
	if err := renewal.GiveStatements(ctx, c, found, titles); err != nil {
		return err
	}
	_, err = operator.Migrate(ctx, found)
	return err
}

// appendTitle signs a missing title, unless its owner is blocked or it was withdrawn.
func appendTitle(titles [][]byte, found *ca.Organisation, t api.MissingTitle) ([][]byte, error) {
	if t.Blocked || found.WasEnded(t.Owner, t.Resource) {
		return titles, nil
	}
	title, err := found.SignTitle(t.Owner, t.Resource, 0)
	if err != nil {
		return nil, err
	}
	return append(titles, title.Marshal()), nil
}
