package nodes

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/renewal"
)

// Move waits until a node has reported a new address. It then updates the operator's files and, unless c.CA is empty,
// the node's certificates. The operator must name the address, because a node could otherwise obtain a certificate for
// any host.
func (c *Change) Move(ctx context.Context, m broker.Member) (d api.NodeList, err error) {
	host, _, _ := net.SplitHostPort(m.Client)
	if err := pki.CheckHost(host); err != nil {
		return d, fail.Usage("%v", err)
	}
	l, err := c.awaitAddress(ctx, m)
	if err != nil {
		return d, err
	}
	d = api.NodeListOf(l, false)
	c.updateOperatorFiles(ctx, m.Node)
	c.warnOfLostAddress(ctx, m.Node)
	if c.CA == "" {
		if c.lacksCertificate(ctx, m.Node) {
			c.Leave(fail.Unfinished(fmt.Sprintf("run this on the machine that has the CAs: sealmq renew %s --host %s",
				m.Node, host), "Prometheus needs a certificate for the new address, and this machine has no CAs"))
		}
		return d, nil
	}
	r := &renewal.Renewal{
		CA: c.CA, Hosts: []string{host}, Timeout: c.Timeout, Say: c.Say,
		LoadContext: func() (*client.Context, error) { return client.LoadContext(c.Context) },
	}
	if _, err := provision.Renew(ctx, r, []string{string(pki.Node) + "/" + m.Node}); err != nil {
		return d, err
	}
	c.Say("issued certificates for %s. Node %s fetches them within a minute", host, m.Node)
	return d, nil
}

// lacksCertificate reports whether a node's certificate is for another address than its own, or may be.
func (c *Change) lacksCertificate(ctx context.Context, node string) bool {
	ctx, cancel := c.RequestContext(ctx)
	defer cancel()
	s, err := c.Admin.Status(ctx)
	return err != nil || !slices.ContainsFunc(s.Nodes, func(n admin.NodeStatus) bool {
		return n.Node == node && n.Info != nil && n.Info.UncertifiedHost() == ""
	})
}

// awaitAddress polls the cluster until a node has reported the client address in m, and returns the layout. With
// NoWait, it fails instead of waiting.
func (c *Change) awaitAddress(ctx context.Context, m broker.Member) (*admin.Layout, error) {
	const how = "change its listen addresses and its own entry in cluster.members, and restart it"
	for said := false; ; {
		l, err := c.fetchLayout(ctx)
		if err == nil {
			n := l.Node(m.Node)
			switch {
			case n == nil || n.State == admin.NodeRemoved:
				return nil, fail.NotFound("sealmq node ls lists the nodes", "the cluster has no node %s", m.Node)
			case n.Client == m.Client:
				return l, nil
			case c.NoWait:
				return nil, fail.Exists(fmt.Sprintf("%s still has the address %s", m.Node, n.Client), how)
			case !said:
				c.Say("waiting for %s, which still has the address %s. To move it, %s", m.Node, n.Client, how)
				said = true
			}
		} else if ctx.Err() == nil && (c.NoWait || !fail.Temporary(err)) {
			return nil, err
		}
		select {
		case <-ctx.Done():
			return nil, fail.WithHint(ctx.Err(), "run this command again when %s has moved", m.Node)
		case <-time.After(watchEvery):
		}
	}
}
