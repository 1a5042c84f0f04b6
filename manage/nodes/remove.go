package nodes

import (
	"context"
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/tree"
)

// Remove removes a node. force is for a dead node, and destroyed is the operator's word about its disk. If c.CA is
// empty, the node's certificates are not retired.
func (c *Change) Remove(ctx context.Context, name string, force, destroyed bool) (d api.NodeList, err error) {
	warn := (force || !destroyed) && c.mayHaveClients(ctx, name)
	err = c.sendRequest(ctx, func(ctx context.Context) (err error) {
		if force {
			err = c.Admin.ForceOutNode(ctx, name)
		} else if !destroyed {
			err = c.Admin.RemoveNode(ctx, name)
		}
		if destroyed && err == nil {
			err = c.Admin.NodeDestroyed(ctx, name)
		}
		return err
	})
	if err != nil {
		return d, err
	}
	if warn {
		c.warnOfLostAddress(ctx, name)
	}
	if d, err = c.watchNode(ctx, name, admin.NodeRemoved); err != nil {
		return d, err
	}
	remains := func(n api.NodeItem) bool { return n.Node == name && n.State != admin.NodeRemoved }
	if slices.ContainsFunc(d.Items, remains) {
		c.Say("to update the context and the Prometheus targets, and to retire the certificates of %s, run this "+
			"command again", name)
		return d, nil
	}
	c.updateOperatorFiles(ctx, "")
	if c.CA == "" {
		retire := "to stop renewing the certificates of the removed node, run this on the machine that has the CAs: " +
			"sealmq node rm " + name + " --offline"
		if warn {
			c.Leave(fail.Unfinished(retire, "the certificates of %s are not retired, because this machine has no CAs",
				name))
		} else { // An earlier run has removed the node, or it never ran.
			c.Say("%s", retire)
		}
	} else if _, err := c.retireCertificates(name); err != nil {
		return d, fail.Advise(err, "%s is removed. Run this command again where you can write to the CA directory",
			name)
	}
	c.Say("%s is removed, and its host can be switched off", name)
	return d, nil
}

// mayHaveClients reports whether a node has run and is not removed. It also returns true if that is unknown.
func (c *Change) mayHaveClients(ctx context.Context, name string) bool {
	l, err := c.fetchLayout(ctx)
	if err != nil {
		return true
	}
	n := l.Node(name)
	return n != nil && n.State != admin.NodeAdded && n.State != admin.NodeRemoved
}

// RemoveOffline retires the certificates of a removed node, and takes it out of the context beside the CAs.
func (c *Change) RemoveOffline(name string) (api.CertificateList, error) {
	retired, err := c.retireCertificates(name)
	if err != nil {
		return retired, err
	}
	if len(retired.Items) == 0 && len(ca.OpenRegister(c.CA).Of(string(pki.Node)+"/"+name)) == 0 {
		return retired, fail.NotFound("check the name, and the directory of --ca",
			"%s has no certificate of node %s", c.CA, name)
	}
	c.editContext(tree.ContextFile(tree.OfCA(c.CA)),
		func(nodes map[string]string) { delete(nodes, name) })
	return retired, nil
}

// retireCertificates stops the renewals of a node's certificates.
func (c *Change) retireCertificates(name string) (api.CertificateList, error) {
	d := api.CertificateList{Kind: "CertificateList", Items: []api.CertificateItem{}}
	copies, err := ca.IssuedFor(c.CA, pki.Node, name)
	for _, file := range copies {
		var old ca.Certificate
		if old, err = ca.ReadCertificate(file); err == nil {
			err = old.Retire(c.CA)
		}
		if err != nil {
			break
		}
		d.Items = append(d.Items, api.CertificateItem{
			Name: old.Name.Principal(), Files: []string{old.Copy}, Until: api.Time(old.Until), Retired: true,
		})
	}
	if err != nil {
		return d, fmt.Errorf("retiring the certificates of %s: %w", name, err)
	}
	return d, nil
}
