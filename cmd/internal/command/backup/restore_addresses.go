package backup

import (
	"slices"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/nodes"
	"github.com/sealmq/sealmq/manage/tree"
)

// warnOfLostAddresses names the clients to update, unless each former node is known to have kept its address.
func (r *restorer) warnOfLostAddresses(former []string, cluster *local.Cluster, restored *node.Restored) {
	isGone := func(entry string) bool {
		return !slices.ContainsFunc(cluster.Nodes[0].Options.Members, func(m broker.Member) bool {
			return m.Node+"="+m.Client == entry
		})
	}
	if r.newCA || len(former) > 0 && !slices.ContainsFunc(former, isGone) {
		return // With new CAs, all clients get new files anyway.
	}
	clients := append(nodes.ListIssued(tree.CADir(cluster.Dir)), nodes.ListHolders(restored.Certificates)...)
	r.Out.Say("%s", nodes.AdviseOnAddresses("an address that no restored node has", clients))
}
