package cli

import (
	"errors"
	"path/filepath"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/tree"
)

// StartPermitOf returns the permit in the tree that a context belongs to.
func StartPermitOf(c *client.Context) provision.StartPermit {
	return provision.StartPermit{Tree: filepath.Join(tree.CABeside(c.CAFile()), ".."), Cluster: c.Cluster}
}

// voidStartPermit is for a command that has reached a running node. A cluster that was started from its nodes'
// directories still has its permit.
func (a *App) voidStartPermit() {
	if c, err := a.LoadContext(); err == nil && !c.HasCredentials() {
		StartPermitOf(c).Void() // A permit that cannot be removed cannot be spent either.
	}
}

// adviseFirstStart explains a failure to reach a cluster that still has its permit.
func (a *App) adviseFirstStart(err error) error {
	e, ok := errors.AsType[*client.Error](err)
	if !ok || e.Code != client.CodeUnreachable && e.Code != client.CodeTimeout {
		return err
	}
	if c, unread := a.LoadContext(); unread != nil || c.HasCredentials() || StartPermitOf(c).Check() != nil {
		return err
	}
	const advice = "is the cluster running? Nodes that were installed from bundles wait for: sealmq cluster start"
	return fail.Advise(err, "%s", strings.TrimSpace(advice+"\n"+e.Hint))
}
